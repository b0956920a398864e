# frozen_string_literal: true

module Tidings
  # Finds what a Content Security Policy lacks for a live page, as `clients/csp-vectors.json` shows.
  #
  # It errs towards silence: the paths of sources are ignored, and any host could be the page's own.
  class Csp
    TAG_NONCE = "'tag-nonce'"
    RESULTS_MAX = 64
    FALLBACKS = { "script-src" => %w[script-src-elem script-src default-src],
                  "connect-src" => %w[connect-src default-src] }.freeze
    @results = Concurrent::Map.new

    # @param request [ActionDispatch::Request]
    # @param policies [String, Array<String>, nil] the response's header
    # @param nonce [String, nil] that of the tag
    # @return [void]
    def self.check(request, policies, nonce)
      return unless policies

      # Rack 2 separates a header's values with line breaks.
      header = Array(policies).join(",").b.tr("\n", ",")
      host = request.env["HTTP_X_FORWARDED_HOST"] || request.env["HTTP_HOST"]
      advice = fixes(header, nonce.to_s, Script.server_url, host)
      return if advice.empty?

      Log.warn_once("a page's Content-Security-Policy blocks live updates; #{advice.join("; ")}")
    end

    # Headers that differ only in nonces are evaluated once.
    #
    # @return [Array<String>]
    def self.fixes(header, nonce, server_url, page_host)
      header = header.gsub(/'nonce-([^']*)'/i) { Regexp.last_match(1) == nonce ? TAG_NONCE : "" }
      @results.clear if @results.size >= RESULTS_MAX
      @results.fetch_or_store([header, server_url, page_host]) do |texts|
        new(*texts.map { |text| text.to_s.b.downcase.gsub(/:(?:80|443)\b/, "") }).fixes
      end
    end

    def initialize(header, server_url, page_host)
      @header = header
      @page_host = page_host[/[^,]*/]
      # These are nil if no source can name Tidings.
      @scheme, @host, @port, @path = RULES[:csp_server].match(server_url)&.captures
      @may_use_tls = @scheme != "http" || header.include?("upgrade-insecure-requests")
    end

    # @return [Array<String>]
    def fixes
      @header.split(",").product(FALLBACKS.to_a).filter_map do |policy, (kind, names)|
        # Browsers ignore a directive that is not ASCII.
        directives = policy.split(";").select(&:ascii_only?).map(&:split)
        name, *sources = names.filter_map { |candidate| directives.assoc(candidate) }.first
        fix(kind, name, sources) if name
      end.uniq
    end

    private

    def fix(kind, name, sources)
      if kind == "script-src"
        return if sources.include?(TAG_NONCE)
        return "give the tag a nonce that #{name} lists" if sources.include?("'strict-dynamic'")
      end
      server = missing_server(sources, kind == "script-src" ? "http" : "ws")
      return if !server && sources.any?(RULES[:csp_own_origin])

      place = name == "default-src" ? "#{kind} (create it as a copy of #{name})" : name
      "add `#{(["'self'", *server] - sources).join(" ")}` to #{place}"
    end

    def missing_server(sources, plain)
      return if !@host || sources.any? { |source| match?(source, plain) }

      scheme = plain == "http" ? @scheme : (@scheme || "http").sub("http", "ws")
      "#{"#{scheme}://" if scheme}#{@host}#{@port}"
    end

    def match?(source, plain)
      return true if source == "*"
      return may_be_self? if source == "'self'"

      RULES[:csp_source].match(source) do |found|
        scheme, host, port = found.captures
        has_scheme = (scheme || "http") == plain || (@may_use_tls && scheme == "#{plain}s")
        has_scheme && address?(host, port)
      end
    end

    def address?(host, port)
      has_host = host.start_with?("*") ? @host.end_with?(host[1..]) : host == @host
      host.empty? || (has_host && [":*", @port].include?(port))
    end

    # A proxy can have replaced the page's host with an unrelated one, or dropped its port.
    def may_be_self?
      is_related = @page_host[/[^:]*/].split(".").last(2) == @host.split(".").last(2)
      is_known = is_related || %w[localhost 127.0.0.1].include?(@host)
      @path || !is_known || ["", @host, "#{@host}#{@port}"].include?(@page_host)
    end
  end
end
