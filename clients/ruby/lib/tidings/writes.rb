# frozen_string_literal: true

module Tidings
  # Finds out whether a POST or the like has written, for `Tidings-Wrote`. It keeps no statements.
  #
  #   BEGIN, UPDATE, COMMIT                            1
  #   BEGIN, UPDATE, ROLLBACK                          0
  #   BEGIN, UPDATE                                    unknown
  #   BEGIN, UPDATE, ROLLBACK TO a savepoint, COMMIT   unknown
  class Writes
    HEADER = "Tidings-Wrote"

    class << self
      # @return [Boolean, nil] true once this process has run a statement that the recorder saw
      attr_accessor :has_seen_driver
    end

    def initialize
      # For each open transaction that has written, whether a commit would surely keep a write.
      @uncommitted = Concurrent::Hash.new
    end

    # @param session [Database::Session]
    # @param texts [Array<Database::Text>] the statements of a call that has just run
    # @param has_failed [Boolean]
    # @return [void]
    def note(session, texts, has_failed)
      # A script can commit or roll back any of its statements, also if it fails.
      return note_uncertain if texts.many? && texts.any? { |text| text.kind == :write }

      texts.each { |text| has_failed ? doubt(session) : note_success(session, text) }
    end

    # Takes anything that may have written unseen.
    #
    # @return [void]
    def note_uncertain = @is_uncertain = true

    # @param request [ActionDispatch::Request]
    # @param status [Integer]
    # @param headers [Hash] of the response. A proxied one can report the writes of its origin.
    # @return [String, nil] the header's new value
    def header(request, status, headers)
      return unless (200..299).cover?(status)
      return "1" if @has_committed

      "0" if known? && !headers.key?(HEADER) && complete?(request, status, headers)
    end

    private

    def known?
      Writes.has_seen_driver && !@is_uncertain && @uncommitted.empty? && Hooks.missing.empty?
    end

    # False if the response's body can still run code.
    def complete?(request, status, headers)
      status == 204 || headers.key?("Content-Length") ||
        request.controller_instance.try(:response_body).is_a?(Array)
    end

    def note_success(session, text)
      if text.final?
        is_certain = @uncommitted.delete(session)
        commit(is_certain) if text.commit? && !is_certain.nil?
      elsif text.effect == :transaction_end
        doubt(session)
      elsif text.kind == :write
        add(session, text.counts_rows?)
      end
    end

    # A statement such as CALL need not write.
    def add(session, is_certain)
      return note_uncertain unless session.supported?

      session.in_transaction? ? @uncommitted[session] ||= is_certain : commit(is_certain)
    end

    def commit(is_certain) = is_certain ? @has_committed = true : note_uncertain

    # An error or a rollback to a savepoint can undo earlier writes.
    def doubt(session) = @uncommitted[session] &&= false
  end
end
