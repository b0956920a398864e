# frozen_string_literal: true

module Tidings
  # Reads the environment. A wrong variable is logged, and never stops the application.
  module Settings
    DEFAULT_URL = "http://127.0.0.1:8080"
    DEFAULT_TIMEOUT_S = 0.25
    TIMEOUT_MAX_S = 3600
    URL = %r{
      \A(https?://)?(?:[^\s/@]+@)?(?:\[[\da-f:.]+\]|[^\s/:@,"'\[]+)(?::\d{1,5})?(?:/[^\s,"']*)?\z
    }ix
    PATH = %r{\A/[^\s,"']*\z}
    DURATION = /\A(\d*\.?\d+(?:e-?\d+)?)\.?\s*(ms|s)?\z/
    PATHS_RULE = [:paths, "has a path that matches nothing; begin each with / or *"].freeze
    RULES = {
      url: [:urls, "has an address that is not used; write it like #{DEFAULT_URL}"],
      public_url: [:public_url, "is ignored; write one URL, like https://live.example.com"],
      token: [:token, "is ignored; set it to one word, from `tidings token add --record`"],
      timeout_s: [:timeout_s, "is ignored; write it like 0.5 or 500ms, up to an hour"],
      routes: PATHS_RULE,
      post_reads: PATHS_RULE
    }.freeze

    class << self
      # @param key [Symbol] such as `:url` for TIDINGS_URL
      # @return [Object, nil] the value to use
      def [](key)
        name = "TIDINGS_#{key.upcase}"
        parser, rule = RULES.fetch(key)
        text = ENV.fetch(name, "").scrub.strip.sub(/\A(["'])(.*)\1\z/m, '\2').strip
        value, is_valid = send(parser, text)
        Log.warn_once("#{name} #{rule}") unless is_valid || text.empty?
        value
      end

      private

      def items(text) = text.split(",").map(&:strip).reject(&:empty?)

      def with_scheme(text, default)
        URL.match(text) { |match| "#{default unless match[1]}#{text}".sub(%r{/+\z}, "") }
      end

      def urls(text)
        listed = items(text)
        urls = (listed.empty? ? [DEFAULT_URL] : listed).map { |url| with_scheme(url, "http://") }
        [urls.compact, urls.all?]
      end

      def public_url(text)
        url = PATH.match?(text) ? text.sub(%r{/+\z}, "") : with_scheme(text, "//")
        [url, url]
      end

      def token(text) = text.match?(/\A[!-~]+\z/) ? [text, true] : [nil, false]

      def timeout_s(text)
        number, unit = DURATION.match(text)&.captures
        seconds = number.to_f / (unit == "ms" ? 1000 : 1)
        seconds.positive? && seconds <= TIMEOUT_MAX_S ? [seconds, true] : [DEFAULT_TIMEOUT_S, false]
      end

      def paths(text)
        listed = items(text)
        paths = listed.select { |path| path.start_with?("/", "*") }
        [(paths if listed.any?), paths == listed]
      end
    end
  end
end
