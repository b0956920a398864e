# frozen_string_literal: true

module Tidings
  module ReadOnly
    # What Tidings lets one refetch write. SQL that is not understood needs `$unknown`.
    class Allowance
      UNKNOWN = ["", "$unknown", ""].freeze
      CALL = /([[:word:]$]++)["`\]]?\s*+\(|["`]([^"`]++)["`]\s*+\(/

      class << self
        # If recordings are off, the owner cannot list anything, and logins must keep working.
        #
        # @param request [ActionDispatch::Request]
        # @param members [Hash] from `Recorder#start`
        # @return [Allowance]
        def for(request, members)
          is_unlimited = members["is_off"] && request.has_header?("HTTP_TIDINGS_LOOKUP")
          new(is_unlimited ? { "allow_writes" => [%w[* * *]] } : members)
        end

        # @param text [Database::Text]
        # @return [Array<Array<String>>] each schema, table and column that it writes
        def writes(text)
          return [] if text.kind != :write || text.private_write?

          outline = text.outline
          starts = outline.gsub(RULES[:write_start]).map { Regexp.last_match.end(0) }
          starts.empty? ? [UNKNOWN] : starts.flat_map { |start| targets(outline[start..]) }
        end

        private

        def targets(write)
          return [UNKNOWN] unless (match = RULES[:written_table].match(write))

          columns(write).map { |column| [*match.captures, column].map { |name| unquote(name) } }
        end

        # An empty name stands for the whole table.
        def columns(write)
          flat = write.dup
          nil while flat.gsub!(RULES[:innermost_brackets], " ")
          assignments = flat[RULES[:assignments], 1].to_s.split(",", -1)
          names = assignments.map { |assignment| assignment[RULES[:assigned_column], 1] }
          names.any? && names.all? ? names : [""]
        end

        def unquote(name) = name.to_s.delete('`"[]').downcase
      end

      # @param members [Hash] of the response to the POST
      def initialize(members)
        @entries = Array(members["allow_writes"])
        @functions = Array(members["writing_functions"]).to_set(&:downcase)
      end

      # @param text [Database::Text]
      # @return [Boolean]
      def statement?(text)
        return false if calls_writing_function?(text) && !write?(*UNKNOWN)

        Allowance.writes(text).all? { |write| write?(*write) }
      end

      # @param effect [String]
      # @return [Boolean]
      def effect?(effect) = write?("", "$#{effect}", "")

      private

      def write?(schema, table, column)
        @entries.any? do |allowed_schema, allowed_table, allowed_column|
          (schema.empty? || ["*", schema].include?(allowed_schema)) &&
            ["*", table].include?(allowed_table) && ["*", column].include?(allowed_column)
        end
      end

      def calls_writing_function?(text)
        @functions.any? && @functions.intersect?(text.outline.downcase.scan(CALL).flatten.to_set)
      end
    end
  end
end
