# frozen_string_literal: true

module Tidings
  module Recording
    # What a response depends on besides its recorded statements.
    class Gaps
      # Bounds how long a page stays stale if something that it read is not followed.
      MAX_AGE_S = 60
      # The server's limits.
      WARNINGS_MAX = 20
      WARNING_BYTES_MAX = 300
      CACHED_VALUE = "a value came from `Rails.cache`, so the page shows its changes only after " \
                     "the entry expires; read it without the cache to have them at once"

      # @return [Integer] those of page, fragment and collection caches
      attr_accessor :cache_hits

      def initialize
        @tables = Concurrent::Set.new
        @max_ages_s = Concurrent::Set.new
        @cache_expiries_s = Concurrent::Set.new
        @faults = Concurrent::Set.new
        @cache_hits = 0
      end

      # @param tables [Array<String>]
      # @param max_age_s [Integer, nil]
      # @return [void]
      def follow(tables, max_age_s)
        @tables.merge(tables)
        @max_ages_s.add(max_age_s) if max_age_s
      end

      # @param cause [String] completes "because"
      # @param fix [String]
      # @return [void]
      def note_missing(cause, fix = "name their tables with `Tidings.follow`")
        @max_ages_s.add(MAX_AGE_S)
        @faults.add("statements can be missing because #{cause}, so the page also refetches " \
                    "every #{MAX_AGE_S} s; #{fix}")
      end

      # Like `note_missing`, for statements that may have written.
      #
      # @return [void]
      def note_lost(...)
        @has_unknown_writes = true
        note_missing(...)
      end

      # @param statements [Statements] all of the request
      # @return [void]
      def check(statements)
        note_missing("of the limits of a recording") unless statements.complete?
        note_lost("the table of a write is unknown") if statements.unknown_writes?
      end

      # After hits, the server signals again, which is futile if no permit would be used.
      #
      # @return [void]
      def forgo_permit
        return if cache_hits.zero?

        self.cache_hits = 0
        note_missing("a cache served a refetch without `Tidings-Record`", "update the client")
      end

      # @param life_s [Numeric, nil] until the entry expires, if ever
      # @return [void]
      def note_cached_value(life_s)
        @cache_expiries_s.add([life_s.ceil, 1].max) if life_s&.finite?
      end

      # Logs what is missing.
      #
      # @param name [String, nil] of the action
      # @return [Hash] members of the PUT
      def report(name)
        Hooks.missing.each { |hook| note_lost("`#{hook}` does not exist", "update the gem") }
        @faults.each { |fault| Log.warn_once("in #{name || "a request"}, #{fault}") }
        { tables: @tables.sort, max_age_s: @max_ages_s.min, cache_expires_s: @cache_expiries_s.min,
          cache_hits:, warnings:, unknown_writes: @has_unknown_writes }
      end

      private

      def warnings
        texts = [*@faults, *(CACHED_VALUE if @cache_expiries_s.any?)].first(WARNINGS_MAX)
        texts.map { |text| text.truncate_bytes(WARNING_BYTES_MAX) }
      end
    end
  end
end
