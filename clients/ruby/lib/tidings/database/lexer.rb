# frozen_string_literal: true

module Tidings
  module Database
    # Separates SQL from its strings, quoted names and comments. An unterminated string or comment
    # extends to the end, so that a syntax error does not expose a value.
    class Lexer
      WORD_START = /(?<![\w$]|[^\x00-\x7F])/
      STRING = /(?:#{WORD_START}(?:U&|[BNX]))?(?:'[^']*+'?)++/i
      NUMBER = /0[BOX]\w++|\.?\d[\d_.]*+(?:E[+-]?\d++)?/i
      # NULL must replace `interval '1 day'` as a whole, and cannot replace the 8 in `numeric(8)`.
      TYPE_PREFIX = /
        \b(?:DATE|INTERVAL|JSONB?|UUID|TIME(?:STAMP)?(?:TZ|\s+WITH(?:OUT)?\s+TIME\s+ZONE)?)\s*
      /ix
      SIZED_TYPE = /(?:::\s*|\bAS\s+)\w+(?:\s+VARYING)?\s*\([\d\s,]+\)/i
      NULL_LIST = /\b(IN\s*\()\s*-?NULL(?:\s*,\s*-?NULL)*+\s*\)/i
      EQUAL_ROWS = /\b(VALUES\s*)(\([^()]*+\))(?:\s*,\s*\2)++/i

      # Only the marks of an executable comment, as in `/*!50000 , b = 2 */`, count as comments.
      MYSQL_COMMENT = %r{(?:\#|--(?!\S))[^\n]*+|/\*M?!\d*+|\*/(?!\*)|/\*.*?(?:\*/|\z)}m
      MYSQL_PREFIX = /#{WORD_START}(?:[BNX]|(?:_\w+|DATE|TIME(?:STAMP)?)\s*)/i
      # A name can begin with a digit.
      MYSQL_NUMBER = /(?:0[BX]\h++|\.?\d[\d.]*+(?:E[+-]?\d++)?)(?![\w$])/i

      # @param sql_mode [String, nil] that of the connection
      # @return [Lexer]
      def self.mysql(sql_mode = nil)
        modes = %w[ANSI_QUOTES NO_BACKSLASH_ESCAPES].map { |mode| sql_mode.to_s.include?(mode) }
        (@mysql ||= {})[modes] ||= build_mysql(*modes)
      end

      private_class_method def self.build_mysql(has_quoted_names, has_no_escapes)
        strings = (has_quoted_names ? %w['] : %w[' "]).map do |quote|
          content = has_no_escapes ? /[^#{quote}]/ : /[^#{quote}\\]++|\\.?/m
          /(?:#{quote}#{content}*+#{quote}?)++/
        end
        new(:mysql, comment: MYSQL_COMMENT, string: Regexp.union(strings), placeholder: /\?/,
                    name: has_quoted_names ? /`[^`]*+`|"[^"]*+"/ : /`[^`]*+`/)
      end

      # @return [Symbol] `:postgres`, `:sqlite` or `:mysql`
      attr_reader :dialect

      def initialize(dialect, comment:, name:, string:, placeholder:)
        @dialect = dialect
        prefix, number = dialect == :mysql ? [MYSQL_PREFIX, MYSQL_NUMBER] : [TYPE_PREFIX, NUMBER]
        @opaque = /#{comment}|#{name}|#{string}/
        @statement = /(?:#{@opaque}|[^;])++/
        @token = /
          (?<comment>#{comment}) | (?<kept>#{name}|#{SIZED_TYPE}) | #{prefix}?#{string}
          | #{WORD_START}(?:#{number}|#{placeholder}|(?:TRUE|FALSE)\b)
        /ix
      end

      # @param script [String]
      # @return [Array<String>] its statements
      def split(script)
        return [script] unless script.include?(";")

        script.gsub(@statement).select { |sql| code(sql).match?(/\S/) }
      end

      # @param sql [String]
      # @return [String] it without strings, quoted names and comments
      def code(sql) = sql.gsub(@opaque, " ")

      # @param sql [String] such as `DELETE FROM notes WHERE id IN (7, $1) -- by Ann`
      # @return [String] such as `DELETE FROM notes WHERE id IN (NULL)`
      def outline(sql)
        blanked = sql.gsub(@token) do
          Regexp.last_match(:comment) ? " " : Regexp.last_match(:kept) || "\0"
        end
        # No driver accepts NUL, so it can mark a value. `LIKE'a'` must not become `LIKENULL`.
        blanked.gsub(/(?<=\w)(?=\0)|(?<=\0)(?=\w)/, " ").gsub("\0", "NULL")
               .gsub(NULL_LIST, '\1NULL)').gsub(EQUAL_ROWS, '\1\2').strip
      end

      POSTGRES = new(
        :postgres,
        comment: %r{--[^\n]*+|(?<block>/\*(?:[^*/]++|\g<block>|/|\*(?!/))*+(?:\*/)?)},
        name: /"[^"]*+"/,
        string: /
          #{WORD_START}[Ee]'(?:[^'\\]++|\\.|'\s*+')*+'? | #{STRING}
          | #{WORD_START}(?<tag>\$(?!\d)[[:word:]]*+\$).*?(?:\k<tag>|\z)
        /mx,
        placeholder: /\$\d++/
      )
      SQLITE = new(
        :sqlite,
        comment: %r{--[^\n]*+|/\*.*?(?:\*/|\z)}m,
        name: /"[^"]*+"|`[^`]*+`|\[[^\]]*+\]/,
        string: STRING,
        placeholder: /\?\d*+|[$:@]\w++/
      )
    end
  end
end
