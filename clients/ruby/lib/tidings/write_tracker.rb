# frozen_string_literal: true

module Tidings
  # Decides `Tidings-Wrote: 0`, by which a page distinguishes a validation error from a save.
  # It keeps no statement, and errs towards a write.
  class WriteTracker
    # Its key in the Rack environment.
    KEY = "tidings.writes"

    def initialize
      @may_have_written = false
      @uncommitted = Concurrent::Set.new
    end

    # @param text [Database::Text] a statement that has run
    # @param session [Database::Session]
    # @return [void]
    def note(text, session)
      return if @may_have_written

      if text.kind == :write
        note_write(session)
      elsif text.ends_whole_transaction? && @uncommitted.delete?(session)
        assume_write if text.commit?
      end
    end

    # @param sql [String] of another database layer, whose transactions are unknown
    # @return [void]
    def note_manual(sql)
      assume_write if Database::Manual.write?(sql)
    rescue StandardError
      assume_write
    end

    # @return [void]
    def assume_write
      @may_have_written = true
    end

    # @param env [Hash] of a request whose action has returned
    # @param status [Integer]
    # @return [Boolean] true if its response gets the header
    def report?(env, status)
      return false if @may_have_written || @uncommitted.any?
      return false unless defined?(ActiveRecord) && Hooks.missing.empty?

      (200..299).cover?(status) && rendered?(env["action_controller.instance"])
    end

    private

    def note_write(session)
      session.supported? && session.in_transaction? ? @uncommitted << session : assume_write
    end

    # Any other body can still run statements.
    def rendered?(controller)
      controller&.response_body.is_a?(Array) && !controller.is_a?(ActionController::Live)
    end
  end
end
