# frozen_string_literal: true

module Tidings
  # Which routes can be live: those that the application lists, and what this process has learned
  # from the successful responses of each action.
  class Routes
    # A `:document` is a whole HTML document without the tag, a `:page` has the tag, and `:data` is
    # anything else, such as JSON. An action with several kinds keeps the last in this list.
    KINDS = %i[document data page].freeze
    DOCUMENT_START = /\A(?:\xEF\xBB\xBF|\s|<!--.*?-->)*+<(?:!doctype\s+)?html\b/imn
    # An application can write the tag by hand, and a minifier can rewrite it.
    META = /<meta\s[^<>]*tidings-recording/i

    # @param request [ActionDispatch::Request] whose action has run
    # @return [Boolean] true if it has rendered a whole HTML document without the tag
    def self.document?(request)
      chunks = request.controller_instance&.response_body
      return false unless chunks.is_a?(Array)

      html = chunks.first.to_s.b
      DOCUMENT_START.match?(html) && !META.match?(html) && !html.include?(Script::NO_TAG)
    end

    # @param routes [Array<String>, String] paths, in which `*` matches any text
    # @param post_reads [Array<String>, String]
    def initialize(routes, post_reads)
      @routes = compile(routes)
      @post_reads = compile(post_reads)
      @kinds = Concurrent::Map.new
    end

    # @param method [String]
    # @param path [String] as in the URL
    # @return [String, nil] the name of the setting that lacks the path of this read
    def excluding_setting(method, path)
      decoded = Rack::Utils.unescape_path(path.b).force_encoding("UTF-8").scrub
      return "post_reads" if method == "POST" && !@post_reads.match?(decoded)

      "routes" unless @routes.match?(decoded)
    end

    # On other paths, the owner has not accepted that a client learns whether its request wrote.
    #
    # @param method [String]
    # @param path [String] as in the URL
    # @return [Boolean]
    def reports_writes?(method, path)
      !%w[GET HEAD OPTIONS].include?(method) && !excluding_setting("POST", path)
    end

    # Anyone can send these headers. On a POST to any path, they would stop the write that counts a
    # failed login, while the status still shows whether the password is right.
    #
    # @param request [ActionDispatch::Request]
    # @return [Boolean] true for a refetch or a login lookup, recorded or not
    def read_only?(request)
      env = request.env
      return false unless env["HTTP_TIDINGS_REFETCH"] == "1" || env.key?("HTTP_TIDINGS_LOOKUP")

      method = env["REQUEST_METHOD"]
      method == "POST" ? !excluding_setting(method, request.path) : %w[GET HEAD].include?(method)
    end

    # @param name [String, nil] `controller#action`
    # @return [Symbol, nil]
    def kind(name) = @kinds[name]

    # @param name [String, nil]
    # @param kind [Symbol]
    # @return [void]
    def learn(name, kind)
      @kinds.compute(name) { |known| (KINDS & [known, kind]).last }
    end

    private

    def compile(paths)
      paths = paths.split(",") if paths.is_a?(String)
      Regexp.union(paths.map { |path| /\A#{Regexp.escape(path.strip).gsub("\\*", ".*")}\z/m })
    end
  end
end
