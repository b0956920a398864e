# frozen_string_literal: true

require "zlib"

module Tidings
  module Sessions
    # What one request has changed in its sessions.
    class Changes
      # Proxies limit the size of headers.
      ROTATED_MAX = 20
      # A page keeps its content after this status.
      REFUSAL_STATUS = 503
      CONTENT_HEADERS = %w[Tidings-Recording Tidings-Rotated Content-Encoding
                           Transfer-Encoding].freeze

      # @return [Array<String>] the keys whose tokens must not be replaced
      attr_writer :kept_keys

      def initialize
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
          @has_restored = true
        end
      end

      # @return [Array] this successful Rack response, or an empty one if its token was not saved
      def response(status, headers, body)
        return [status, headers, body] unless @has_restored

        CONTENT_HEADERS.each { |name| headers.delete(name) }
        headers["Content-Length"] = "0"
        [REFUSAL_STATUS, headers, Rack::BodyProxy.new([]) { body.try(:close) }]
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
