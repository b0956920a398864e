# frozen_string_literal: true

module Tidings
  module ReadOnly
    # Checks each statement, mail and job before it leaves the process.
    module Barrier
      class << self
        # @return [void]
        def install
          ActiveSupport.on_load(:active_record) do
            Hooks.attach(ActiveRecord::ConnectionAdapters::AbstractAdapter, Adapter)
          end
          ActiveSupport.on_load(:action_mailer) { register_interceptor(Barrier) }
          ActiveSupport.on_load(:active_job) do
            Hooks.attach(self, Job)
            ActiveJob.singleton_class.prepend(Jobs) if ActiveJob.respond_to?(:perform_all_later)
          end
        end

        # @param adapter [ActiveRecord::ConnectionAdapters::AbstractAdapter]
        # @param sql [String]
        # @param name [String, nil] of its event
        # @return [void]
        # @raise [Stopped]
        def check_statement(adapter, sql, name)
          visit = Context.guarded_visit
          return if !visit&.guard&.active? || Database::Subscriber.routine?(name)

          visit.start
          session = Database::Session.of(adapter)
          return if split(sql, session).all? { |text| visit.guard.allowance.statement?(text) }

          record(visit, session, sql) if visit.recording?
          visit.guard.stop
        end

        # @see Guard#check_effect
        def check_effect(effect)
          return unless (visit = Context.guarded_visit)

          visit.start if visit.guard.active?
          visit.guard.check_effect(effect)
        end

        # An inline job runs within the request, and Solid Cache has one that expires entries.
        #
        # @param job [ActiveJob::Base]
        # @return [void]
        def check_job(job)
          return if job.class.queue_adapter_name == "inline"

          check_effect("job") unless job.class.name&.start_with?("SolidCache::")
        end

        # The interface of an interceptor, which also precedes `deliver_now!`.
        #
        # @return [void]
        def delivering_email(_message) = check_effect("mail")

        private

        def split(sql, session) = Database::Subscriber.split(sql.to_s, session).first

        def record(visit, session, sql)
          session.prepare(sql.scrub)
          split(sql, session).each { |text| record_text(visit.statements, session, text) }
        rescue StandardError => e
          visit.gaps.note_lost("of #{e.class}")
        end

        def record_text(statements, session, text)
          return if text.kind == :control

          description = session.description_of(text)
          if text.kind == :read
            statements.add(text.sql, nil, session.lexer.dialect, description)
          elsif session.supported?
            statements.add_write(text.outline, 0, description)
          else
            statements.add_target(text.sql, description)
          end
        end
      end

      # Every adapter runs its driver within `log`. An exception of a subscriber to the event would
      # leave the other subscribers with an event that never finishes.
      module Adapter
        private

        def log(*arguments)
          Barrier.check_statement(self, arguments[0], arguments[1])
          super
        end
        ruby2_keywords :log
      end

      # For `ActiveJob::Base`. Within its callbacks, Rails would log a failure.
      module Job
        def enqueue(...)
          Barrier.check_job(self)
          super
        end
      end

      # For `ActiveJob`, whose bulk method skips `enqueue`.
      module Jobs
        def perform_all_later(*jobs)
          jobs.flatten.each { |job| Barrier.check_job(job) }
          super
        end
      end
    end
  end
end
