# frozen_string_literal: true

module Tidings
  module Database
    # The little that a recorder must know of a statement's text. The server does the analysis.
    class Text
      PLAIN_READ = /\A\s*SELECT\b/i
      READ = /\A[\s(]*+(?:SELECT|TABLE|VALUES|WITH)\b/i
      WRITE = /(?:\A|[()])\s*+(?:INSERT|UPDATE|DELETE|MERGE|REPLACE\s+INTO)\b/i
      CONTROL = /
        \A\s*+(?:ABORT|ANALYZE|ATTACH|BEGIN|CLOSE|COMMIT|DEALLOCATE|DETACH|DISCARD|END|FETCH|LISTEN
          |LOAD|LOCK|MOVE|NOTIFY|PRAGMA|RELEASE|RESET|ROLLBACK|SAVEPOINT|SET|SHOW|START|UNLISTEN
          |VACUUM)\b
      /ix
      MYSQL_CONTROL = /\A\s*+(?:DESC|DESCRIBE|UNLOCK|USE)\b|(?!\s*+LOAD)#{CONTROL}/i
      # Its subquery or stored function can read a table, whose rows a later statement returns.
      MYSQL_READING_SET = /\A\s*+SET\b.*?(?:\b(?:FROM|TABLE)\b|(?<!@)@[\w$.]*\s*:?=[^(]*\()/im
      MARIADB_OPTIONS = /\A\s*+SET\s+STATEMENT\s.*?\sFOR\s/im

      SET = /(?:RE)?SET\s+(?:LOCAL\s+|SESSION\s+)?/i
      HARMLESS = /
        #{SET}(?:\w+_timeout|application_name|characteristics|client_min_messages|constraints
          |intervalstyle|standard_conforming_strings\s*(?:=|TO)\s*on|transaction|work_mem)\b
      /ix
      EFFECTS = {
        search_path: /\A\s*SET\s+(?:SESSION\s+)?search_path\b/i,
        described: /\A\s*#{SET}(?:search_path|time\s*zone)\b/i,
        other: /
          \A\s*+(?!#{HARMLESS})(?:ATTACH|DISCARD|LOAD|RESET|SET|CREATE\s+TEMP(?:ORARY)?
            |PRAGMA\s+(?:case_sensitive_like|reverse_unordered_selects))\b
          | \bset_config\s*\(
        /ix,
        transaction_end: /\A\s*+(?:ABORT|COMMIT|END|ROLLBACK)\b/i
      }.freeze

      # @param script [String]
      # @param lexer [Lexer]
      # @return [Array<Text>] its statements
      def self.split(script, lexer) = lexer.split(script).map { |sql| new(sql, lexer) }

      # @param sql [String] a write
      # @return [String, nil] only its verb and table, if they are certain
      def self.target(sql)
        return if RULES[:further_write].match?(sql)

        sql.gsub(RULES[:comment], " ")[RULES[:write_target]]&.strip
      end

      # @return [String]
      attr_reader :sql

      def initialize(sql, lexer)
        @sql = sql
        @lexer = lexer
      end

      # @return [Symbol] a `:read` is sent with its values, a `:control` statement not at all, and
      #   anything else is a `:write`
      def kind
        return :read if PLAIN_READ.match?(sql) || reading_set?
        return :control if (mysql? ? MYSQL_CONTROL : CONTROL).match?(code)

        READ.match?(code) && !WRITE.match?(code) ? :read : :write
      end

      # @return [Boolean] true if the driver's row count is that of the changed rows
      def counts_rows? = code.match?(/\A\s*(?:INSERT|UPDATE|DELETE|MERGE|REPLACE)\b/i)

      # @return [Boolean]
      def commit? = code.match?(/\A\s*(?:COMMIT|END)\b/i)

      # @return [String] the statement without its values and comments
      def outline = @lexer.outline(sql)

      # @return [Symbol, nil] how it affects its connection: it sets the `:search_path` of the
      #   session, something else that is `:described`, an `:other` setting, or it is a
      #   `:transaction_end`
      def effect
        return if PLAIN_READ.match?(sql) && !sql.match?(/set_config/i)

        mysql? ? Mysql.effect(code) : EFFECTS.keys.find { |effect| EFFECTS[effect].match?(code) }
      end

      private

      def mysql? = @lexer.dialect == :mysql

      def reading_set? = mysql? && MYSQL_READING_SET.match?(code)

      def code = @code ||= @lexer.code(sql).sub(MARIADB_OPTIONS, "")
    end
  end
end
