# frozen_string_literal: true

module Tidings
  module ReadOnly
    # The response to a request that is stopped, or whose body and later callbacks can be.
    module Response
      HEADER = "Tidings-Stopped"
      # A page keeps its content after the first status, and a browser after the second.
      STATUS = 503
      RELOAD_STATUS = 204
      # All other headers describe the content, or tell the client what to do with it.
      KEPT_HEADER = /\A(?:access-control-|set-cookie\z|vary\z)/i

      class << self
        # @param env [Hash]
        # @param visit [Visit]
        # @param response [Array] the application's
        # @return [Array] a Rack response
        def guard(env, visit, response)
          status, headers, body = visit.guard.stopped? ? replace(env, visit, response) : response
          [status, headers, Body.new(body, visit, {}, env)]
        end

        private

        def replace(env, visit, (_status, original, body))
          visit.guard.note_replaced_response
          headers = Middleware::Headers[original.select { |name, _| KEPT_HEADER.match?(name) }]
          headers["Cache-Control"] = "no-store"
          headers["Content-Length"] = "0" unless env[Refetch::IS_RELOAD]
          headers["Tidings-Recorder"] = "1"
          ResponseHeaders.expose(headers, HEADER, visit.id)
          empty = Rack::BodyProxy.new([]) { body.try(:close) }
          [env[Refetch::IS_RELOAD] ? RELOAD_STATUS : STATUS, headers, empty]
        end
      end
    end
  end
end
