# frozen_string_literal: true

module Tidings
  # Keeps a refetch or a login lookup from writing. With `allow_writes = ["users.last_seen"]`:
  #
  #   UPDATE users SET last_seen = …   runs
  #   INSERT INTO drafts …             `Barrier` raises `Stopped` instead, and Rails rolls back
  #   the action ends                  `Catcher` drops the exception before Rails can report it
  #   the response                     becomes an empty 503, and the recording has `stopped`
  module ReadOnly
    # It is no `StandardError`, which applications rescue in order to log it or to recover.
    class Stopped < Exception # rubocop:disable Lint/InheritException
      def initialize(message = "a refetch has attempted a write that `allow_writes` lacks")
        super
        # `Rails.error` skips an exception with this mark.
        @__rails_error_reported = true
      end
    end

    # The effects of one request, and whether it has been stopped.
    class Guard
      # A thread that a refetch has started can go on to work for other requests.
      GRACE_S = 5

      # @return [Allowance] what the request may write, if the guard is active
      attr_accessor :allowance

      def initialize(is_active)
        @is_active = is_active
        @allowance = Allowance.new({})
        @effects = Concurrent::Set.new
      end

      # @return [Boolean] true if the request is read-only
      def active? = @is_active

      # @return [Boolean, nil]
      def stopped? = @is_stopped

      # @return [Boolean, nil] true if it was stopped too late to replace the response
      def interrupted? = stopped? && !@has_replaced_response

      # @return [void]
      def note_replaced_response = @has_replaced_response = true

      # @return [Boolean, nil] true if it no longer applies to the threads of its request
      def expired? = @expires_at_s && now_s > @expires_at_s

      # @return [void]
      def note_end_of_request = @expires_at_s = now_s + GRACE_S

      # Takes a write that has been undone.
      #
      # @return [void]
      def note_stop = @is_stopped = true

      # @raise [Stopped]
      def stop
        note_stop
        raise Stopped
      end

      # @param effect [String] `mail`, `job` or `worker`
      # @return [void]
      # @raise [Stopped]
      def check_effect(effect)
        @effects.add(effect)
        stop if active? && !allowance.effect?(effect)
      end

      # A stop can cause further errors, such as that of a thread which has returned no value.
      #
      # @return [Object, nil] the block's value, or nil if it has failed after a stop
      def contain
        yield
      rescue Stopped, StandardError
        raise unless stopped?
      end

      # @return [Hash] members of the PUT
      def members = { effects: @effects.sort.presence, stopped: stopped? }

      private

      def now_s = Process.clock_gettime(Process::CLOCK_MONOTONIC)
    end
  end
end
