# frozen_string_literal: true

module Tidings
  # Keeps a refetch from acting as a visit, and from being served by a cache.
  module Refetch
    IS_RELOAD = "tidings.is_reload"
    RELOAD_COOKIE = /(\A|[;,])\s*tidings-reload=1\s*([;,]|\z)/

    # @return [void]
    def self.install
      require "rack/session/abstract/id"
      Rack::Session::Abstract::Persisted.prepend(SessionStore)
    end

    # A reload by the page's script counts as a refetch, but can send only a cookie.
    #
    # @param env [Hash] of a GET request
    # @return [void]
    def self.mark_reload(env)
      mode = env["HTTP_SEC_FETCH_MODE"]
      is_navigation = mode ? mode == "navigate" : env["HTTP_ACCEPT"].to_s.include?("text/html")
      return unless is_navigation && RELOAD_COOKIE.match?(env["HTTP_COOKIE"].to_s.b)

      env.update("HTTP_TIDINGS_REFETCH" => "1", IS_RELOAD => true)
    end

    # @param request [ActionDispatch::Request]
    # @return [void]
    def self.prepare_request(request)
      # Pending messages are for the next page that the user opens.
      request.flash = ActionDispatch::Flash::FlashHash.new if request.respond_to?(:flash=)
    end

    # @param controller [ActionController::Metal]
    # @return [void]
    def self.prepare_controller(controller)
      return unless controller.respond_to?(:perform_caching)

      # Fragments, collections, Jbuilder and action caching all check this. Its setter can affect
      # other requests.
      controller.define_singleton_method(:perform_caching) { false }
    end

    # A refetch saves no session, and sends no session cookie. Signing in makes the user's other
    # tabs refetch with the old cookie, and their responses must not bring it back.
    module SessionStore
      # @return [void]
      def commit_session(request, _response)
        super if !Tidings.refetch?(request) || reload_created_token?(request)
      end

      private

      # The forms of a reloaded page would be refused if their CSRF token were discarded.
      def reload_created_token?(request)
        return false unless request.env[IS_RELOAD] && loaded_session?(request.session)

        token = request.session["_csrf_token"]
        token && token != load_session(request).last["_csrf_token"]
      end
    end
  end
end
