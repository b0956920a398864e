# frozen_string_literal: true

module Tidings
  module Database
    # Notes the statements of `sql.active_record`, including those that the query cache serves.
    module Subscriber
      EVENT = "sql.active_record"
      # Solid Cache is a cache store like any other, and by default is in another database.
      SKIPPED_NAME = /\A(?:SCHEMA\z|SolidCache::)/
      ROUTINE_NAME = /\AActiveRecord::SessionStore::/

      class << self
        # @return [void]
        def install
          ActiveSupport::Notifications.subscribe(EVENT, self)
          event = ActiveSupport::Notifications::Event
          event.prepend(DeferredEvent) if event.method_defined?(:record)
          return if Rails.gem_version >= Gem::Version.new("8.1")

          ActiveSupport.on_load(:active_record) do
            Hooks.attach(ActiveRecord::ConnectionAdapters::AbstractAdapter, AffectedRows)
          end
        end

        # Runs before each statement, and before BEGIN.
        #
        # @param payload [Hash]
        # @return [void]
        def start(_event, _id, payload)
          return unless (visit = Context.visit)

          visit.start
          prepare(payload) if visit.recording? && !SKIPPED_NAME.match?(payload[:name].to_s)
        end

        # Runs after each statement, in the thread that holds its connection.
        #
        # @param payload [Hash]
        # @return [void]
        def finish(_event, _id, payload)
          return note_lost("`#{EVENT}` named no connection") unless payload[:connection]

          session = Session.of(payload[:connection])
          texts, is_exact = split(payload[:sql], session)
          session.note(texts, payload.key?(:exception))
          return if SKIPPED_NAME.match?(payload[:name].to_s)

          note_outcome(session, texts, payload)
          return note_unrecorded(texts, payload) unless (visit = Context.visit)

          texts.each { |text| record(visit, session, text, payload, is_exact) }
        rescue StandardError => e
          # The error's message could quote a value.
          note_lost("of #{e.class}")
        end

        # @param name [String, nil] of an event
        # @return [Boolean] true for a statement of Rails itself, or of a session or cache store
        def routine?(name) = SKIPPED_NAME.match?(name.to_s) || ROUTINE_NAME.match?(name.to_s)

        # An event's values and row count apply only to a single statement in a valid encoding.
        #
        # @param sql [String]
        # @param session [Session]
        # @return [Array(Array<Text>, Boolean)] its statements, and whether those apply
        def split(sql, session)
          valid = Parameters.text(sql)
          texts = Text.split(valid || sql.dup.force_encoding("UTF-8").scrub, session.lexer)
          [texts, valid && texts.one?]
        end

        private

        def prepare(payload)
          Session.of(payload[:connection]).prepare(payload[:sql].scrub)
        rescue StandardError
          # If the connection is broken, the application's own statement reports that.
          nil
        end

        # A thread can outlive its request.
        def note_unrecorded(texts, payload)
          return if Context.guarded_visit || routine?(payload[:name])

          Context.finished_refetch&.warn_of_late_write if texts.any? { |text| text.kind == :write }
        end

        def note_outcome(session, texts, payload)
          Writes.has_seen_driver = true
          has_failed = payload.key?(:exception)
          return if !has_failed && routine?(payload[:name])

          Context.writes&.note(session, texts, has_failed)
        end

        def note_lost(cause)
          Context.writes&.note_uncertain
          Context.visit&.gaps&.note_lost(cause)
        end

        # Inspecting the connection after BEGIN could make a later `SET TRANSACTION` fail.
        def record(visit, session, text, payload, is_exact)
          note_transaction(visit, session, text, payload.key?(:exception))
          kind = text.kind
          return record_write(visit, session, text, payload, is_exact) if kind == :write
          return unless kind == :read && visit.recording?

          # An action can rescue an error that depends on the rows, so a failed read counts too.
          params = encode_parameters(payload, session) if is_exact && !payload.key?(:exception)
          description = session.description_of(text)
          visit.statements.add(text.sql, params, session.lexer.dialect, description)
        end

        # After an error, Postgres takes COMMIT for ROLLBACK.
        def note_transaction(visit, session, text, has_failed)
          return unless has_failed || text.effect == :transaction_end

          visit.statements.end_transaction(session, text.commit? && !has_failed)
        end

        def record_write(visit, session, text, payload, is_exact)
          is_routine = routine?(payload[:name])
          visit.has_written = true unless is_routine
          return unless visit.recording?

          description = session.description_of(text) unless session.supported?
          # Another kind of database quotes differently, so an outline could keep a value.
          return visit.statements.add_target(text.sql, description) if description

          rows = affected_rows(session, text, payload, is_exact)
          uncommitted = session if session.in_transaction?
          description = session.description_of(text)
          visit.statements.add_write(text.outline, rows, description, uncommitted, is_routine:)
        end

        def affected_rows(session, text, payload, is_exact)
          return 0 if payload.key?(:exception)

          session.affected_rows(text, payload[:affected_rows]) if is_exact && text.counts_rows?
        end

        def encode_parameters(payload, session)
          values = payload[:type_casted_binds] || []
          values = values.call if values.respond_to?(:call)
          Parameters.encode(values, session.lexer.dialect)
        end
      end

      # Before Rails 8.1, the event lacks the row count.
      module AffectedRows
        private

        def log(*)
          super do |*arguments|
            yield(*arguments).tap do |result|
              has_count = result.respond_to?(:cmd_tuples) && !result.cleared?
              @tidings_affected_rows = (result.cmd_tuples if has_count)
            end
          end
        end
        ruby2_keywords :log
      end

      # `load_async` publishes its event later, when another thread may hold the connection.
      module DeferredEvent
        # @return [Object] the block's value
        def record(&)
          return super unless name == EVENT

          Subscriber.start(name, nil, payload)
          begin
            super
          ensure
            Subscriber.finish(name, nil, payload)
          end
        end
      end
    end
  end
end
