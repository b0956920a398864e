# frozen_string_literal: true

# The help desk's tickets with Rails, under Puma, with the session in a cookie.

ENV["RAILS_ENV"] = "production"

require "logger"
require "rails"
require "active_record/railtie"
require "action_controller/railtie"
require "puma"
require "puma/configuration"
require_relative "../../../clients/ruby/lib/tidings" if ENV["IS_RECORDED"]

# The settings are those that `rails new` writes for production.
class Helpdesk < Rails::Application
  config.load_defaults Rails::VERSION::STRING.to_f
  config.root = ENV.fetch("TMPDIR")
  config.cache_classes = true
  config.eager_load = true
  config.log_level = :info
  config.logger = Logger.new($stdout)
  config.public_file_server.enabled = false
  config.secret_key_base = "bench"
end

Helpdesk.initialize!

# The signed-in user, or an author.
class User < ActiveRecord::Base
  self.table_name = "auth_user"
end

# A comment on a ticket.
class Comment < ActiveRecord::Base
  self.table_name = "helpdesk_comment"
end

# A ticket, with its author and comments.
class Ticket < ActiveRecord::Base
  self.table_name = "helpdesk_ticket"
  belongs_to :author, class_name: "User"
  has_many :comments
end

# Signs in, and lists the tickets.
class TicketsController < ActionController::Base
  append_view_path __dir__

  def login
    session[:user_id] = 1
    render plain: "signed in"
  end

  def index
    @user = User.find(session[:user_id])
    open = Ticket.where(is_closed: false)
    @count = open.count
    @tickets = open.left_joins(:comments).group(:id).order(id: :desc).limit(100).preload(:author)
                   .select("helpdesk_ticket.*, count(helpdesk_comment.id) as comment_count")
    render "/tickets"
  end
end

Helpdesk.routes.draw do
  root "tickets#index"
  get "login", to: "tickets#login"
  resources :tickets, only: :show
end

configuration = Puma::Configuration.new(config_files: ["-"]) do |puma|
  puma.app Rails.application
  puma.bind "tcp://127.0.0.1:#{ENV.fetch("PORT")}"
  puma.threads 5, 5
end
Puma::Launcher.new(configuration).run
