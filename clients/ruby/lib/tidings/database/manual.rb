# frozen_string_literal: true

module Tidings
  module Database
    # Takes a statement from the application, without knowing its driver or its database.
    module Manual
      # By default, MySQL has no `$1`, and no table name in double quotes.
      STANDARD_START = /\A[^'"`#]*?(?:\$[\w$]|\b(?:FROM|INTO|UPDATE)\s+(?:\w+\.)?")/i
      # Databases differ in where such a string ends.
      AMBIGUOUS_END = /\\'|\$\w*\$/

      class << self
        # @param visit [Visit]
        # @param sql [String]
        # @param params [Array]
        # @return [void]
        def record(visit, sql, params)
          # MySQL's rules take the most text for values.
          lexer = STANDARD_START.match?(sql) ? Lexer::POSTGRES : Lexer.mysql
          texts = Text.split(Parameters.text(sql), lexer)
          texts.each do |text|
            case text.kind
            when :read then add_read(visit, text.sql, (params if texts.one?), lexer)
            when :write then add_write(visit, text.sql, lexer)
            end
          end
        end

        private

        def add_read(visit, sql, params, lexer)
          # An outline must not take Postgres's operator `#>` for a comment.
          dialect = lexer.dialect == :mysql && !sql.include?("`") ? :sqlite : lexer.dialect
          values = Parameters.encode(params, dialect) if params.is_a?(Array)
          visit.statements.add(sql, values, dialect, {})
        end

        def add_write(visit, sql, lexer)
          visit.has_written = true
          is_ambiguous = lexer.dialect == :mysql && AMBIGUOUS_END.match?(sql)
          visit.statements.add_write(lexer.outline(is_ambiguous ? sql[/[^'"$]*/] : sql), nil, {})
        end
      end
    end
  end
end
