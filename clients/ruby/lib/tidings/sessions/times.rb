# frozen_string_literal: true

module Tidings
  module Sessions
    # Recognises the stamps by which an application keeps its own idle timeout.
    module Times
      ISO_TIME = /\A\d{4}-\d\d-\d\d[T ]\d\d:\d\d/
      # A number that is further from the present is taken for a counter or an ID.
      DISTANCE_MAX_S = 400 * 24 * 3600

      class << self
        # @return [Boolean] true if the values differ at most in stamps that have advanced
        def same_or_later?(before, after, name)
          if [before, after].all?(Hash)
            keys = before.keys | after.keys
            return keys.all? { |key| same_or_later?(before[key], after[key], key) }
          end

          before == after || (RULES[:stamp_key].match?(name) && seconds(before) <= seconds(after))
        end

        private

        # NaN, unless the value is the ISO text of a time, or a Unix time in s or ms.
        def seconds(value)
          return Time.parse(value).to_f if value.is_a?(String) && ISO_TIME.match?(value)

          candidates = [Float(value), Float(value) / 1000]
          candidates.find { |time| (time - Time.now.to_f).abs < DISTANCE_MAX_S } || Float::NAN
        rescue ArgumentError, TypeError
          Float::NAN
        end
      end
    end
  end
end
