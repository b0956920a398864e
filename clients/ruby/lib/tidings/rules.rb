# frozen_string_literal: true

module Tidings
  # The lists that all recorders share. `clients/recorder-rules.json` explains each. In Ruby, `^`
  # would match at each line.
  RULES = JSON.parse(File.read("#{__dir__}/rules.json"), symbolize_names: true)
              .transform_values { |source| /#{source.gsub(/(?<![^|])\^/) { '\A' }}/i }.freeze
end
