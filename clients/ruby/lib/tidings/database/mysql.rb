# frozen_string_literal: true

module Tidings
  module Database
    # What is particular to MySQL and MariaDB, through mysql2 or trilogy.
    module Mysql
      SETTINGS = %i[sql_mode time_zone collation_connection default_week_format
                    div_precision_increment lc_time_names].freeze
      DESCRIPTION = "select database(), concat(@@hostname, ':', @@port), @@read_only, " \
                    "@@#{SETTINGS.join(", @@")}".freeze
      # An inspection must not separate these from the statement before them.
      ABOUT_PREVIOUS = /\b(?:FOUND_ROWS|ROW_COUNT)\s*\(|@@[\w.]*(?:error|warning)_count/i
      UPSERT = /\A\s*REPLACE\b|\bON\s+DUPLICATE\s+KEY\b/i

      class << self
        # It reads no table, and so takes no snapshot.
        #
        # @param driver [Mysql2::Client, Trilogy]
        # @return [Hash] an item of a recording's `connections`
        def describe(driver)
          database, id, read_only, *values = driver.query(DESCRIPTION).to_a.first
          { id:, search_path: [*database], replica: !%w[0 OFF].include?(read_only.to_s),
            settings: SETTINGS.zip(values.map(&:to_s)).to_h }
        end

        # @param code [String] a statement without its strings and comments
        # @return [Symbol, nil] as for `Text#effect`
        def effect(code)
          case code
          when RULES[:mysql_change] then :other
          when /\ASET\b/i then effect_of_assignments(code.gsub(RULES[:mysql_harmless], " "))
          end
        end

        # An upsert reports each row that it replaces twice.
        #
        # @param sql [String]
        # @param reported [Integer]
        # @return [Integer]
        def written_rows(sql, reported) = UPSERT.match?(sql) ? (reported + 1) / 2 : reported

        private

        def effect_of_assignments(code)
          return :other if code.gsub(RULES[:mysql_described], " ").include?("=")

          :described if RULES[:mysql_described].match?(code)
        end
      end
    end
  end
end
