# frozen_string_literal: true

module Tidings
  module Database
    # Notes the statements of `sql.active_record`, including those that the query cache serves.
    module Subscriber
      EVENT = "sql.active_record"
      # Solid Cache is a cache store like any other, and by default is in another database.
      SKIPPED_NAME = /\A(?:SCHEMA\z|SolidCache::)/
      ROUTINE_NAME = /#{SKIPPED_NAME}|\AActiveRecord::SessionStore::/

      class << self
        # @return [void]
        def install
          ActiveSupport::Notifications.subscribe(EVENT, self)
          event = ActiveSupport::Notifications::Event
          event.prepend(DeferredEvent) if event.method_defined?(:record)
        end

        # Runs before each statement, and before BEGIN.
        #
        # @return [void]
        def start(_event, _id, _payload)
          Context.visit&.start
        end

        # Runs after each statement, in the thread that holds its connection.
        #
        # @param payload [Hash]
        # @return [void]
        def finish(_event, _id, payload)
          return unless payload[:connection]

          session = Session.of(payload[:connection])
          text = Parameters.text(payload[:sql])
          sql = text || payload[:sql].dup.force_encoding("UTF-8").scrub
          has_failed = payload.key?(:exception)
          session.note(sql, has_failed)
          note_write(sql, payload[:name].to_s)
          record(session, sql, payload, text && !has_failed)
        rescue StandardError => e
          # The error's message could quote a value.
          Context.visit&.note_missing("of #{e.class}")
        end

        private

        def note_write(sql, name)
          visit = Context.visit
          visit.has_written = true if visit && !ROUTINE_NAME.match?(name) && Text.write?(sql)
        end

        # An action can rescue an error that depends on the rows, so a failed statement counts too.
        def record(session, sql, payload, is_exact)
          visit = Context.visit
          return if !visit&.recording? || SKIPPED_NAME.match?(payload[:name].to_s)
          # Inspecting the connection now could precede `SET TRANSACTION`, which would then fail.
          return if Text.control?(sql)

          params = encode_parameters(payload, session) if is_exact && Text.read?(sql)
          visit.statements.add(sql, params, session.sqlite?, session.describe)
        end

        def encode_parameters(payload, session)
          values = payload[:type_casted_binds] || []
          Parameters.encode(values.respond_to?(:call) ? values.call : values, session.sqlite?)
        end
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
