# frozen_string_literal: true

module Tidings
  # Installs the recorder. In the test environment it is off, unless TIDINGS_URL is set.
  class Railtie < Rails::Railtie
    config.tidings = ActiveSupport::OrderedOptions.new

    initializer "tidings" do |app|
      ActiveSupport.on_load(:action_view) { include Script::Helper }
      ActiveSupport.on_load(:active_record) { ActiveRecord::SchemaDumper.prepend(SchemaDump) }
      next if Rails.env.test? && ENV["TIDINGS_URL"].blank?

      app.middleware.unshift(Middleware)
      # Rails applies moves after the application's own insertions, such as that of Rack::Cors.
      app.middleware.move_before(0, Middleware)
      [Caches, Context, Database::Subscriber, ReadOnly::Barrier, ReadOnly::Catcher, Sessions]
        .each(&:install)
      ActiveSupport::Notifications.subscribe("start_processing.action_controller") do |*, payload|
        Railtie.enter_action(payload[:request].controller_instance) if Context.guarded_visit
      end
    end

    # Starts the recording before the action reads a cache.
    #
    # @param controller [ActionController::Metal]
    # @return [void]
    def self.enter_action(controller)
      Context.guarded_visit.enter_action("#{controller.controller_path}##{controller.action_name}")
    end
  end
end
