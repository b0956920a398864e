# frozen_string_literal: true

module Tidings
  module Database
    # Converts the values that Active Record passes to a driver to the protocol's forms.
    module Parameters
      EXACT_INTEGERS = (-(2**53)..(2**53))

      class << self
        # @param values [Array] a statement's `type_casted_binds`
        # @param dialect [Symbol]
        # @return [Array, nil] nil if the meaning of a value is not certain
        def encode(values, dialect)
          catch(:unknown) { values.map { |value| encode_value(value, dialect) } }
        end

        # @param string [String]
        # @return [String, nil] the text that a driver sends, unless it is not valid UTF-8
        def text(string)
          text = binary?(string) ? string.dup.force_encoding("UTF-8") : string.encode("UTF-8")
          text if text.valid_encoding?
        rescue EncodingError
          nil
        end

        private

        def encode_value(value, dialect)
          case value
          when nil, true, false then value
          when Integer then EXACT_INTEGERS.cover?(value) ? value : { "$int": value.to_s }
          when Float then encode_float(value, dialect)
          when String then encode_string(value, dialect)
          when Hash then encode_bytea(value)
          else encode_time(value, dialect)
          end
        end

        def encode_float(value, dialect)
          return value.to_s if dialect == :postgres

          value.finite? ? value : throw(:unknown)
        end

        def encode_string(value, dialect)
          is_blob = binary?(value) || (defined?(SQLite3::Blob) && value.is_a?(SQLite3::Blob))
          return bytes(value) if is_blob && dialect != :postgres

          text(value) || throw(:unknown)
        end

        # mysql2 binds the fields of a time, whatever its zone.
        def encode_time(value, dialect)
          throw :unknown unless dialect == :mysql && (value.is_a?(Time) || value.is_a?(Date))

          value.strftime(value.instance_of?(Date) ? "%F" : "%F %T.%6N")
        end

        def encode_bytea(value)
          value[:format] == 1 ? bytes(value[:value]) : throw(:unknown)
        end

        def binary?(string)
          string.encoding == Encoding::BINARY
        end

        def bytes(string)
          { "$bytes": [string].pack("m0") }
        end
      end
    end
  end
end
