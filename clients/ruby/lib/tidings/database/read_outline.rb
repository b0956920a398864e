# frozen_string_literal: true

module Tidings
  module Database
    # Keeps a read's tables and columns, and drops its comments, compared values and lists.
    module ReadOutline
      STRING = /(?:'[^']*+')++/
      ITEM = /#{STRING}|-?\d[\d.]*+(?!\w)|\$\d+|\?/
      # A placeholder cannot replace the string in `interval '1 day'`, or the 8 in `numeric(8)`.
      TOKEN = %r{
        (?<comment>--[^\n]*|/\*.*?\*/) | "[^"]*" | \bE'(?:[^'\\]|\\.|'')*+'
        | (?<lead>\bIN\s*\()\s*#{ITEM}(?:\s*,\s*#{ITEM})*+\s*(?=\))
        | (?<lead>(?:[=<>]|\b(?:BETWEEN|I?LIKE|LIMIT|OFFSET)\b)\s*)#{ITEM}
        | #{STRING} | (?<lead>)(?<!\w)\$\d+
      }imx

      MYSQL_STRING = /(?:\b[BNX])?(?:'(?:[^'\\]++|\\.)*+')++/im
      MYSQL_ITEM = /#{MYSQL_STRING}|-?\d[\d.]*+(?!\w)|\?/
      MYSQL_TOKEN = /
        (?<comment>#{Lexer::MYSQL_COMMENT}) | `[^`]*` | "(?:[^"\\]|\\.)*+"
        | (?<lead>\bIN\s*\()\s*#{MYSQL_ITEM}(?:\s*,\s*#{MYSQL_ITEM})*+\s*(?=\))
        | (?<lead>(?:[=<>]|\b(?:BETWEEN|LIKE|LIMIT|OFFSET)\b)\s*)#{MYSQL_ITEM} | #{MYSQL_STRING}
      /imx

      # @param sql [String]
      # @param dialect [Symbol]
      # @return [String]
      def self.of(sql, dialect)
        count = 0
        sql.gsub(dialect == :mysql ? MYSQL_TOKEN : TOKEN) do |token|
          next " " if Regexp.last_match(:comment)
          next token unless (lead = Regexp.last_match(:lead))

          dialect == :postgres ? "#{lead}$#{count += 1}" : "#{lead}?"
        end
      end
    end
  end
end
