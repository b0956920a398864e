# frozen_string_literal: true

module Tidings
  module Database
    # The little that a recorder must know of a statement's text. The server does the analysis.
    class Text
      PLAIN_READ = /\A\s*SELECT\b/i
      WRITE = /(?:\A|[()])\s*+(?:INSERT|UPDATE|DELETE|MERGE|REPLACE\s+INTO)\b/i
      LEADING = /\A(?:SET STATEMENT .*? FOR )?[ (]*/i
      SEARCH_PATH = /\ASET (?:SESSION )?search_path\b/i
      DESCRIBED = /\A(?:RE)?SET (?:LOCAL |SESSION )?(?:search_path|time ?zone)\b/i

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
        return :read if PLAIN_READ.match?(sql) || RULES[:read].match?(code) || reading_set?
        return :control if RULES[:control].match?(code)

        code.match?(/\AWITH\b/i) && !WRITE.match?(code) ? :read : :write
      end

      # @return [Boolean] true if the driver's row count is that of the changed rows
      def counts_rows? = code.match?(/\A\s*(?:INSERT|UPDATE|DELETE|MERGE|REPLACE)\b/i)

      # @return [Boolean] true if it changes nothing outside its connection
      def private_write? = RULES[:private_write].match?(code)

      # @return [Boolean]
      def commit? = code.match?(/\A\s*(?:COMMIT|END)\b/i)

      # @return [Boolean] true if its change ends with the transaction
      def local? = !mysql? && RULES[:local_setting].match?(code)

      # @return [Boolean] true if it ends the whole transaction, not only a savepoint
      def final? = effect == :transaction_end && !RULES[:savepoint_rollback].match?(code)

      # @return [String] the statement without its values and comments
      def outline = @lexer.outline(sql)

      # @return [Symbol, nil] how it affects its connection: it sets the `:search_path` of the
      #   session, something else that is `:described`, an `:other` setting, or it is a
      #   `:transaction_end`
      def effect
        return if PLAIN_READ.match?(sql) && !sql.match?(/set_config/i)
        return :transaction_end if RULES[:transaction_end].match?(code)

        mysql? ? Mysql.effect(code) : standard_effect
      end

      private

      def standard_effect
        case code
        when SEARCH_PATH then :search_path
        when DESCRIBED then :described
        when RULES[:harmless_setting] then nil
        when RULES[:setting_change] then :other
        when RULES[:set_config_call] then :other if sql.match?(/set_config/i)
        end
      end

      def mysql? = @lexer.dialect == :mysql

      def reading_set? = mysql? && RULES[:mysql_reading_set].match?(code)

      # Some query builders quote the name of a function.
      def code
        @code ||= @lexer.code(sql.gsub('"set_config"', "set_config"))
                        .split.join(" ").sub(LEADING, "")
      end
    end
  end
end
