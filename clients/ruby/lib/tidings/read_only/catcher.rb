# frozen_string_literal: true

module Tidings
  module ReadOnly
    # Ends a stopped request's exception before each place at which Rails would report it.
    class Catcher
      # @return [void]
      def self.install
        Hooks.attach(ActionDispatch::MiddlewareStack::Middleware, Layer)
        ActiveSupport.on_load(:action_controller) { Hooks.attach(self, Controller) }
        ActiveSupport.on_load(:action_view) do
          Hooks.attach(ActionView::StreamingTemplateRenderer::Body, Stream)
        end
      end

      # @return [Boolean, nil]
      def self.stopped? = Context.guarded_visit&.guard&.stopped?

      def initialize(app)
        @app = app
      end

      # @param env [Hash]
      # @return [Array] a Rack response
      def call(env)
        return @app.call(env) unless (visit = Context.guarded_visit)

        visit.guard.contain { @app.call(env) } || [Response::STATUS, Middleware::Headers.new, []]
      end

      # For the entries of the middleware stack. `insert_after` would keep an application from
      # starting if it has replaced that middleware.
      module Layer
        def build(app) = super(name == "ActionDispatch::DebugExceptions" ? Catcher.new(app) : app)
      end

      # This precedes `rescue_from` and the controller's instrumentation. It also runs in the thread
      # of `ActionController::Live`, whose exception would end the process.
      module Controller
        def rescue_with_handler(exception)
          return super unless Catcher.stopped?

          response.committed? ? response.stream.close : self.status = Response::STATUS
          exception
        end
      end

      # For the body of `render stream: true`.
      module Stream
        private

        def log_error(exception) = Catcher.stopped? || super
      end
    end
  end
end
