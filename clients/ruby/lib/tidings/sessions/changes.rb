# frozen_string_literal: true

require "zlib"

module Tidings
  module Sessions
    # What one request has changed in its sessions.
    class Changes
      # Proxies limit the size of headers.
      ROTATED_MAX = 20

      # @return [Array<String>] the keys whose tokens must not be replaced
      attr_writer :kept_keys

      # @param guard [ReadOnly::Guard]
      def initialize(guard)
        @guard = guard
        @replaced = {}
        @added = []
        @kept_keys = []
      end

      # Takes a session that is about to be saved, and puts back the kept tokens.
      #
      # @param snapshot [Snapshot]
      # @param session [#to_hash]
      # @return [void]
      def note(snapshot, session)
        replaced = snapshot.replaced_values(session)
        @replaced.merge!(replaced)
        @added |= snapshot.added_keys(session)
        replaced.slice(*@kept_keys).each do |key, lost|
          next if tokens_in(lost).empty?

          snapshot.restore(session, key)
          @guard.note_stop
        end
      end

      # @param headers [Hash] of the response to a refetch
      # @return [void]
      def report_rotated(headers)
        tokens = tokens_in(@replaced.values.flatten)
        checksums = tokens.first(ROTATED_MAX).map { |token| Zlib.crc32(token).to_s(16) }
        headers["Tidings-Rotated"] = checksums.join(",") if checksums.any?
      end

      # @return [Hash] members of the PUT
      def members = { session_writes: @replaced.keys.presence, session_additions: @added.presence }

      private

      def tokens_in(strings) = strings.select(&:ascii_only?).grep(RULES[:token])
    end
  end
end
