# frozen_string_literal: true

module Tidings
  module Database
    # The little that a recorder must know of a statement's text. The server does the analysis.
    module Text
      QUOTE_OR_COMMENT = %r{\bE'(?:[^'\\]|\\.|'')*+'|'[^']*+'|"[^"]*+"|--[^\n]*+|/\*.*?\*/}im
      PLAIN_READ = /\A\s*SELECT\b/i
      READ = /\A[\s(]*+(?:SELECT|TABLE|VALUES|WITH(?!.*\b(?:INSERT|UPDATE|DELETE|MERGE)\b))\b/im
      WRITE = /(?:\A|[;()])\s*+(?:INSERT|UPDATE|DELETE|MERGE|REPLACE\s+INTO)\b/i
      CONTROL = /
        \A(?:\s*+(?:ABORT|BEGIN|COMMIT|DISCARD|END|LOCK|PRAGMA|RELEASE|RESET|ROLLBACK|SAVEPOINT|SET
          |SHOW|START)\b[^;]*+;?)++\s*\z
      /ix

      SET = /(?:RE)?SET\s+(?:LOCAL\s+|SESSION\s+)?/i
      HARMLESS = /
        #{SET}(?:\w+_timeout|application_name|characteristics|client_min_messages|constraints
          |intervalstyle|standard_conforming_strings|transaction|work_mem)\b
      /ix
      EFFECTS = {
        search_path: /\A\s*SET\s+(?:SESSION\s+)?search_path\b[^;]*+;?\s*\z/i,
        described: /\A\s*#{SET}(?:search_path|time\s*zone)\b[^;]*+;?\s*\z/i,
        other: /
          (?:\A|;)\s*+(?!#{HARMLESS})(?:ATTACH|DISCARD|LOAD|RESET|SET|CREATE\s+TEMP(?:ORARY)?
            |PRAGMA\s+(?:case_sensitive_like|reverse_unordered_selects))\b
          | \bset_config\s*\(
        /ix,
        transaction_end: /(?:\A|;)\s*+(?:ABORT|COMMIT|END|ROLLBACK)\b/i
      }.freeze

      class << self
        # @param sql [String]
        # @return [Boolean] true if it is sent with its values
        def read?(sql)
          PLAIN_READ.match?(sql) || READ.match?(code(sql))
        end

        # @param sql [String]
        # @return [Boolean] true if it changes rows
        def write?(sql)
          (sql.include?(";") || !PLAIN_READ.match?(sql)) && WRITE.match?(code(sql))
        end

        # @param sql [String]
        # @return [Boolean] true if it neither reads nor writes rows
        def control?(sql)
          !PLAIN_READ.match?(sql) && CONTROL.match?(code(sql))
        end

        # @param sql [String]
        # @return [Symbol, nil] how it affects its connection: it sets the `:search_path` of the
        #   session, something else that is `:described`, an `:other` setting, or it is a
        #   `:transaction_end`
        def effect(sql)
          return if PLAIN_READ.match?(sql) && !sql.include?(";") && !sql.match?(/set_config/i)

          code = code(sql)
          EFFECTS.keys.find { |effect| EFFECTS[effect].match?(code) }
        end

        private

        # A user's text, such as "broken; reset it", must not count as a statement.
        def code(sql)
          sql.gsub(QUOTE_OR_COMMENT, " ")
        end
      end
    end
  end
end
