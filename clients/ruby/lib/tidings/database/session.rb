# frozen_string_literal: true

module Tidings
  module Database
    # What has been set on one connection, by any request or outside of one. It describes the
    # connection without a statement for each request, also if each request selects a tenant:
    #
    #   request 1   SET search_path TO acme, SELECT     the connection is inspected
    #   request 2   SET search_path TO zeta, SELECT     it is inspected
    #   request 3   SET search_path TO acme, SELECT     the first description is reused
    #   request 4   BEGIN, SET LOCAL ROLE ann, SELECT   it is inspected, and again after COMMIT
    #
    # A setting that a description lacks marks the session as changed, which makes the server err
    # towards a refetch.
    class Session
      DESCRIPTION_MAX_AGE_S = 10
      DESCRIPTIONS_MAX = 256

      # @param adapter [ActiveRecord::ConnectionAdapters::AbstractAdapter]
      # @return [Session]
      def self.of(adapter)
        adapter.instance_variable_get(:@tidings_session) || begin
          kind = adapter.respond_to?(:mariadb?) ? MysqlSession : Session
          adapter.instance_variable_set(:@tidings_session, kind.new(adapter))
        end
      end

      def initialize(adapter)
        @adapter = adapter
        @descriptions = {}
        @search_path = nil
        @is_changed = false
        @has_uncommitted_change = false
      end

      # @return [Boolean]
      def sqlite?
        @adapter.adapter_name == "SQLite"
      end

      # @return [Boolean] true if Tidings can follow this kind of database
      def supported? = sqlite? || postgres?

      # @return [Boolean]
      def in_transaction? = sqlite? ? driver.transaction_active? : transaction_status != :idle

      # @return [Lexer]
      def lexer = sqlite? ? Lexer::SQLITE : Lexer::POSTGRES

      # @param _text [Text] the write that has just run
      # @param reported [Integer, nil] the count in its event
      # @return [Integer, nil] the rows that it has affected
      def affected_rows(_text, reported)
        return reported if reported

        sqlite? ? driver.changes : @adapter.instance_variable_get(:@tidings_affected_rows)
      end

      # @param _sql [String] what a recorded request is about to run
      # @return [void]
      def prepare(_sql) = nil

      # @param _text [Text] a statement that has just run
      # @return [Hash] its item of a recording's `connections`
      def description_of(_text) = describe

      # @param texts [Array<Text>] the statements of a call that has just run
      # @param has_failed [Boolean]
      # @return [void]
      def note(texts, has_failed)
        texts.each { |text| note_effect(text, has_failed) }
        # The reads of a longer script are yet to be described.
        return unless @has_local_change && texts.one? && texts.first.final?

        @has_local_change = false
        forget
      end

      private

      def note_effect(text, has_failed)
        case text.effect
        when :search_path
          has_failed || transaction_status != :idle ? forget : @search_path = text.sql.dup
        when :described then forget
        when :other then note_change(text)
        when :transaction_end then forget if @has_uncommitted_change
        end
      end

      def note_change(text)
        text.local? ? @has_local_change = true : @is_changed = true
        forget
      end

      def describe
        note_reconnection
        now = Process.clock_gettime(Process::CLOCK_MONOTONIC)
        description, inspected_at = @descriptions[@search_path]
        # Postgres runs nothing in a failed transaction, and the query cache needs no connection.
        return description || { changed: true } if driver.nil? || transaction_status == :failed

        if description.nil? || now - inspected_at > DESCRIPTION_MAX_AGE_S
          description = inspect_connection
          @descriptions.clear if @descriptions.size >= DESCRIPTIONS_MAX
          @descriptions[@search_path] = [description, now]
        end
        description
      end

      def note_reconnection
        backend_pid = driver.backend_pid if postgres?
        forget if backend_pid != @backend_pid
        @backend_pid = backend_pid
      end

      def forget
        @descriptions.clear
        @search_path = nil
        @has_uncommitted_change = transaction_status != :idle
      end

      def inspect_connection
        description = @adapter.lock.synchronize { read_description }
        @is_changed || @has_local_change ? description.merge(changed: true) : description
      end

      def read_description
        return Description.postgres(driver) if postgres?

        # Without an `id`, the server would take another kind of database for its own.
        sqlite? ? Description.sqlite(driver) : { id: @adapter.adapter_name }
      end

      def transaction_status
        return :idle if !postgres? || driver.transaction_status == PG::PQTRANS_IDLE

        driver.transaction_status == PG::PQTRANS_INTRANS ? :open : :failed
      end

      def postgres?
        defined?(PG::Connection) && driver.is_a?(PG::Connection)
      end

      # `raw_connection` would turn off lazy transactions and reconnection. Rails 7.1 renamed it.
      def driver
        @adapter.instance_variable_get(:@raw_connection) ||
          @adapter.instance_variable_get(:@connection)
      end
    end
  end
end
