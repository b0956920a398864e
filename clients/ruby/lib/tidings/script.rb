# frozen_string_literal: true

module Tidings
  # The HTML that makes a page live, and the loader that it refers to.
  #
  # The application serves the loader, so a page that opens while Tidings is down still has code
  # that retries. It is not inline, so a Content Security Policy can allow it by origin or by nonce.
  module Script
    LOADER_PATH = "/_tidings/loader"
    LOADER_FILE = File.expand_path("loader.js", __dir__)
    # Keeps the tag's place in a fragment that is cached during a response that is not live.
    NO_TAG = "<!--not live-->"
    TAG = %r{<meta name="tidings-recording" content="[\w-]+"><script [^>]*></script>|#{NO_TAG}}

    # The view helper.
    module Helper
      # @return [ActiveSupport::SafeBuffer] the tags that make this page live
      def tidings_script
        Script.tag(controller)
      end
    end

    class << self
      # @param controller [ActionController::Base, nil]
      # @param id [String, nil] replaces that of the current recording
      # @return [ActiveSupport::SafeBuffer]
      def tag(controller, id = nil)
        visit = Context.visit
        return NO_TAG.html_safe unless visit && controller.try(:response)&.successful?

        own_id = visit.note_tag(controller.request.content_security_policy_nonce)
        source = ERB::Util.h("#{visit.root_path.chomp("/")}#{LOADER_PATH}?v=#{digest}")
        <<~HTML.delete("\n").html_safe
          <meta name="tidings-recording" content="#{id || own_id}">
          <script src="#{source}"#{" data-tidings-recorder" if visit.outermost?}
          #{attributes(controller)}></script>
        HTML
      end

      # Keeps an error page from subscribing, if its status was set after it was rendered.
      #
      # @param body [#each] a Rack body
      # @return [Array<String>] one of the same length
      def remove_tag(body)
        chunks = []
        body.each { |chunk| chunks << chunk.b.gsub(TAG) { |tag| " " * tag.size } }
        chunks
      ensure
        body.close if body.respond_to?(:close)
      end

      # @param request [ActionDispatch::Request]
      # @return [Array] a Rack response. Its URL has a digest, so browsers can keep it.
      def loader_response(request)
        is_current = request.query_string == "v=#{digest}"
        headers = Middleware::Headers[{
          "Cache-Control" => is_current ? "public, max-age=31536000, immutable" : "no-cache",
          "Content-Length" => loader.bytesize.to_s,
          "Content-Type" => "text/javascript; charset=utf-8",
          "X-Content-Type-Options" => "nosniff"
        }]
        [200, headers, [loader]]
      end

      # @return [String] where browsers reach Tidings
      def server_url
        @server_url ||= Settings[:public_url] || Settings[:url].first || Settings::DEFAULT_URL
      end

      private

      # Rails sends `Vary: Accept`, so the script needs that header to find the page in the cache.
      def attributes(controller)
        request = controller.request
        accept = request.get_header("HTTP_ACCEPT").to_s.b[/\A[ -~]+\z/]&.encode("UTF-8")
        values = { "data-tidings-user": User.digest(controller), "data-tidings-accept": accept,
                   nonce: request.content_security_policy_nonce }
        values.compact.map { |name, value| %( #{name}="#{ERB::Util.h(value)}") }.join
      end

      def loader
        @loader ||= begin
          url = JSON.generate("#{server_url}/v1/recordings/script.js")
          File.read(LOADER_FILE, encoding: "UTF-8").sub('"SCRIPT_URL"') { url }.freeze
        end
      end

      def digest
        @digest ||= Digest::SHA256.hexdigest(loader)[0, 12]
      end
    end
  end
end
