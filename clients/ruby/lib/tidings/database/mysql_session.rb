# frozen_string_literal: true

module Tidings
  module Database
    # A connection to MySQL or MariaDB. It is inspected before a statement, because Active Record
    # reads a write's row count and new ID from the connection after the statement's event.
    class MysqlSession < Session
      # @see Session#supported?
      def supported? = true

      # @see Session#in_transaction?
      def in_transaction? = @adapter.transaction_open?

      # @see Session#lexer
      def lexer = Lexer.mysql(@sql_mode)

      # @see Session#affected_rows
      def affected_rows(text, reported)
        Mysql.written_rows(text.sql, reported || driver.affected_rows)
      rescue StandardError
        # mysql2 has no count after it has closed a prepared statement.
        nil
      end

      # @see Session#prepare
      def prepare(sql)
        return if Mysql::ABOUT_PREVIOUS.match?(sql)

        describe if Text.split(sql, lexer).any? { |text| text.kind != :control }
      end

      # Since Rails 7.1, the first statement of an adapter connects it.
      #
      # @see Session#description_of
      def description_of(text)
        known, = @descriptions[nil]
        return known if known

        text.kind == :read && !text.sql.match?(/FOUND_ROWS/i) ? describe : { changed: true }
      end

      private

      def read_description
        Mysql.describe(driver).tap { |members| @sql_mode = members.dig(:settings, :sql_mode) }
      end
    end
  end
end
