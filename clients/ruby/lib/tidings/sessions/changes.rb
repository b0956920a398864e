# frozen_string_literal: true

require "zlib"

module Tidings
  module Sessions
    # What one request has changed in its sessions.
    class Changes
      # Proxies limit the size of headers.
      ROTATED_MAX = 20

      def initialize
        @replaced = {}
      end

      # Takes a session that is about to be saved.
      #
      # @param snapshot [Snapshot]
      # @param session [#to_hash]
      # @return [void]
      def note(snapshot, session)
        @replaced.merge!(snapshot.replaced_values(session))
      end

      # @param headers [Hash] of the response to a refetch
      # @return [void]
      def report_rotated(headers)
        tokens = tokens_in(@replaced.values.flatten)
        checksums = tokens.first(ROTATED_MAX).map { |token| Zlib.crc32(token).to_s(16) }
        headers["Tidings-Rotated"] = checksums.join(",") if checksums.any?
      end

      # @return [Hash] members of the PUT
      def members = { session_writes: @replaced.keys.presence }

      private

      def tokens_in(strings) = strings.select(&:ascii_only?).grep(RULES[:token])
    end
  end
end
