# frozen_string_literal: true

module Tidings
  module Database
    # Takes a statement from the application, without knowing its driver or its database.
    module Manual
      # By default, MySQL has no `$1`, and no table name in double quotes.
      STANDARD_START = /\A[^'"`#]*?(?:\$[\w$]|\b(?:FROM|INTO|UPDATE)\s+(?:\w+\.)?")/i

      class << self
        # @param visit [Visit]
        # @param sql [String]
        # @param params [Array]
        # @return [void]
        def record(visit, sql, params)
          lexer = guess_lexer(sql)
          texts = Text.split(Parameters.text(sql), lexer)
          texts.each do |text|
            add_read(visit, text.sql, (params if texts.one?), lexer) if text.kind == :read
            next unless text.kind == :write

            visit.has_written = true
            break add_target(visit.statements, text, texts) if ambiguous?(text, lexer)

            visit.statements.add_write(text.outline, nil, {})
          end
        end

        # @param sql [String]
        # @return [Boolean]
        def write?(sql)
          Text.split(Parameters.text(sql), guess_lexer(sql)).any? { |text| text.kind == :write }
        end

        # Such a write can fail or be rolled back unseen.
        #
        # @param sql [String]
        # @return [void]
        def note_outcome(sql)
          Writes.has_seen_driver = true
          Context.writes.note_uncertain if Context.writes && write?(sql)
        rescue StandardError
          Context.writes.note_uncertain
        end

        private

        # MySQL's rules take the most text for values.
        def guess_lexer(sql) = STANDARD_START.match?(sql) ? Lexer::POSTGRES : Lexer.mysql

        def add_read(visit, sql, params, lexer)
          # An outline must not take Postgres's operator `#>` for a comment.
          dialect = lexer.dialect == :mysql && !sql.include?("`") ? :sqlite : lexer.dialect
          values = Parameters.encode(params, dialect) if params.is_a?(Array)
          visit.statements.add(sql, values, dialect, {})
        end

        def ambiguous?(text, lexer)
          lexer.dialect == :mysql && RULES[:ambiguous_string].match?(text.sql)
        end

        # What seems to follow an ambiguous write can be the content of a string.
        def add_target(statements, text, texts)
          text == texts.last ? statements.add_target(text.sql, {}) : statements.note_loss
        end
      end
    end
  end
end
