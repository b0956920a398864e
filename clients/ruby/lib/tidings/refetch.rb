# frozen_string_literal: true

module Tidings
  # Keeps a refetch from acting as a visit.
  module Refetch
    IS_RELOAD = "tidings.is_reload"
    IS_IGNORED = "tidings.is_ignored"
    IS_POST_READ = "tidings.is_post_read"
    RELOAD_COOKIE = /(\A|[;,])\s*tidings-reload=1\s*([;,]|\z)/
    URL_COOKIE = /(?:\A|[;,])\s*tidings-reload-url=([^;,\s]+)/

    # A reload by the page's script counts as a refetch, but can send only a cookie.
    #
    # @param env [Hash] of a GET request
    # @return [void]
    def self.mark_reload(env)
      mode = env["HTTP_SEC_FETCH_MODE"]
      is_navigation = mode ? mode == "navigate" : env["HTTP_ACCEPT"].to_s.include?("text/html")
      return unless is_navigation && RELOAD_COOKIE.match?(env["HTTP_COOKIE"].to_s.b)

      env.update("HTTP_TIDINGS_REFETCH" => "1", IS_RELOAD => true) if reloaded_url?(env)
    end

    # @param env [Hash]
    # @return [Boolean] false if the page has named another URL
    def self.reloaded_url?(env)
      return true unless (url = env["HTTP_COOKIE"].b[URL_COOKIE, 1])

      reloaded_path, _mark, query = decode(url).partition("?").map { |part| decode(part) }
      path = decode(Rack::Request.new(env).path)
      # A proxy can have removed a prefix.
      is_same_path = reloaded_path == path || (path.size > 1 && reloaded_path.end_with?(path))
      is_same_path && query == decode(env["QUERY_STRING"].to_s)
    end

    def self.decode(text) = Rack::Utils.unescape_path(text.b).b

    # @param request [ActionDispatch::Request]
    # @return [void]
    def self.prepare_request(request)
      # Pending messages are for the next page that the user opens.
      request.flash = ActionDispatch::Flash::FlashHash.new if request.respond_to?(:flash=)
    end

    # Makes a refetch of a route that is not live an ordinary request.
    #
    # @param request [ActionDispatch::Request]
    # @return [void]
    def self.ignore(request)
      request.flash = nil if Tidings.refetch?(request) && request.try(:flash_hash)&.empty?
      request.env[IS_IGNORED] = true
    end

    # A cookie that is sent again unchanged would be renewed, and could overwrite a newer one.
    #
    # @param request [ActionDispatch::Request]
    # @param headers [Hash] of its response
    # @return [void]
    def self.remove_unchanged_cookies(request, headers)
      return unless (header = headers.delete("Set-Cookie"))

      kept = Array(header).join("\n").lines(chomp: true).reject { |line| repeats?(line, request) }
      kept.map! { |line| Sessions::SpareCookie.substitute(line, request.env) }
      headers["Set-Cookie"] = header.is_a?(Array) ? kept : kept.join("\n") if kept.any?
    end

    # @param line [String] a value of `Set-Cookie`
    # @param request [ActionDispatch::Request]
    # @return [Boolean] true if it neither changes nor deletes its cookie
    def self.repeats?(line, request)
      return false if line.b.match?(/;\s*max-age=[0-]/i) || !received?(line.b[/[^;]*/], request)

      expires = line.b[/;\s*expires=([^;]+)/i, 1]
      expires.nil? || Time.parse(expires) > Time.now
    rescue ArgumentError
      false
    end

    # The text of an encrypted cookie always differs, and that of a signed one includes its expiry.
    #
    # @param pair [String] `name=value`
    # @param request [ActionDispatch::Request]
    # @return [Boolean] true if the request has this cookie with the same content
    def self.received?(pair, request)
      return true if request.get_header("HTTP_COOKIE").to_s.b.split(/;\s*/).include?(pair)

      name, value = pair.split("=", 2).map { |text| Rack::Utils.unescape(text) }
      before, after = [request.cookies[name], value].map { |text| unseal(request, name, text) }
      !before.nil? && before == after
    end

    # @return [Object, nil] the content of a valid encrypted or signed cookie
    def self.unseal(request, name, text)
      jar = ActionDispatch::Cookies::CookieJar.build(request, name => text)
      jar.encrypted[name] || jar.signed[name]
    rescue StandardError
      # The application's serializer can raise any error.
      nil
    end
    private_class_method :reloaded_url?, :decode, :repeats?, :received?, :unseal
  end
end
