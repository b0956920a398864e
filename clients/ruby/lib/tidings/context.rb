# frozen_string_literal: true

module Tidings
  # The request that the running code works for. New threads and fibers inherit it, and so do the
  # jobs of thread pools. A statement that belonged to no request would be a missed change.
  module Context
    KEY = :tidings_visit
    HAS_FIBER_STORAGE = Fiber.respond_to?(:[])

    class << self
      # @return [Visit, nil] the current request, unless it has ended or is not recorded
      def visit
        visit = any_visit
        visit if visit&.recorded? && !visit.over?
      end

      # @return [Visit, nil] the request whose guard applies to the running code
      def guarded_visit
        visit = any_visit
        visit unless visit&.guard&.expired?
      end

      # @return [Writes, nil] those of the current request, if its response can report them
      def writes = stored.is_a?(Writes) ? stored : guarded_visit&.writes

      # @return [Visit, nil] the refetch that the running code has outlived
      def finished_refetch
        visit = any_visit
        visit if visit&.over? && visit&.refetch?
      end

      # @param visit [Visit, Writes, nil] the current request until the block ends
      # @return [Object] the block's value
      def with(visit)
        previous = stored
        store(visit)
        yield
      ensure
        store(previous)
      end

      # @param job [Proc, nil]
      # @return [Proc, nil] a job that works for the current request, wherever it runs
      def bind(job)
        return job unless job && (request = guarded_visit || writes)

        proc do |*arguments|
          with(request) { job.call(*arguments) }
        rescue ReadOnly::Stopped
          # Ruby would print it, and with `abort_on_exception` would end the process.
          nil
        end.ruby2_keywords
      end

      # @return [void]
      def install
        Hooks.attach(Concurrent::RubyExecutorService, Pool)
        Process.singleton_class.prepend(Fork)
        Thread.prepend(Inheritance)
        Fiber.prepend(Inheritance) unless HAS_FIBER_STORAGE
      end

      private

      def any_visit = stored.then { |request| request if request.is_a?(Visit) }

      # Before Ruby 3.2, an enumerator's fiber inherits nothing, and so uses its thread's request.
      # Under a scheduler, the fibers of one thread work for different requests.
      def stored
        return Fiber[KEY] if HAS_FIBER_STORAGE

        Fiber.scheduler ? Thread.current[KEY] : Thread.current.thread_variable_get(KEY)
      end

      def store(visit)
        if HAS_FIBER_STORAGE
          Fiber[KEY] = visit
        elsif Fiber.scheduler
          Thread.current[KEY] = visit
        else
          Thread.current.thread_variable_set(KEY, visit)
        end
      end
    end

    # The pools of concurrent-ruby, which run futures, `load_async` and `ActionController::Live`.
    module Pool
      # @return [Boolean] true if the job was accepted
      def post(*arguments, &job)
        job = Context.bind(job)
        # A worker that this call starts will also run the jobs of other requests.
        Context.with(nil) { super(*arguments, &job) }
      end
    end

    # Ruby calls this for each `fork`, but not for `spawn` or `system`.
    module Fork
      # @return [Integer]
      def _fork
        ReadOnly::Barrier.check_effect("worker")
        Context.visit&.gaps&.note_missing("the request has forked a process")
        Context.writes&.note_uncertain
        super
      end
    end

    # For new threads, and before Ruby 3.2 for new fibers.
    module Inheritance
      def initialize(*arguments, &job)
        is_needed = is_a?(Thread) || Fiber.scheduler
        super(*arguments, &(is_needed ? Context.bind(job) : job))
      end
      ruby2_keywords :initialize
    end
  end
end
