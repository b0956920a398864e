# frozen_string_literal: true

module Tidings
  module Recording
    # The rows that each write has affected, by its entry in the recording.
    #
    # If a count is too high, the server can take another writer's change for the request's own. So
    # a write in a transaction has one only once that has committed, with no rollback between.
    class RowCounts
      def initialize
        @sums = Hash.new(0)
        @uncommitted = {}
      end

      # @param entry [String]
      # @param rows [Integer, nil]
      # @param session [Database::Session, nil] if its transaction is still open
      # @return [void]
      def add(entry, rows, session)
        @sums[entry] &&= rows && (@sums[entry] + rows)
        (@uncommitted[session] ||= Set.new) << entry if session && rows&.positive?
      end

      # @param session [Database::Session]
      # @param is_committed [Boolean]
      # @return [void]
      def end_transaction(session, is_committed)
        entries = @uncommitted.delete(session)
        entries&.each { |entry| @sums[entry] = nil } unless is_committed
      end

      # @return [Boolean] true if this entry is a write
      def key?(entry) = @sums.key?(entry)

      # @return [void]
      def delete(entry) = @sums.delete(entry)

      # @return [Hash{String => Integer}]
      def known = @sums.compact.except(*@uncommitted.values.flat_map(&:to_a))
    end
  end
end
