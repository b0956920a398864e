# frozen_string_literal: true

# The part of app.rb that uses Devise.

require "active_support/testing/time_helpers"
require "devise/orm/active_record"

ActiveRecord::Base.connection.create_table(:devise_members, force: true) do |table|
  table.string :remember_token, :current_sign_in_ip, :last_sign_in_ip
  table.datetime :remember_created_at, :current_sign_in_at, :last_sign_in_at
  table.integer :sign_in_count
end

# A user whose login ends after 30 idle minutes, unless it is remembered.
class Member < ActiveRecord::Base
  self.table_name = "devise_members"
  devise :rememberable, :timeoutable, :trackable
end

class ApplicationController < ActionController::Base; end

# Each request runs `minutes` in the future.
class MembersController < ApplicationController
  include ActiveSupport::Testing::TimeHelpers

  around_action { |_controller, action| travel(params[:minutes].to_i.minutes, &action) }

  def login
    sign_in Member.create!(remember_me: params.key?(:remember), remember_created_at: 1.day.ago)
    head :ok
  end

  def page
    authenticate_member!
    session[:token] = params[:token] if params[:token]
    render html: helpers.tidings_script + "|#{current_member.sign_in_count}|#{session[:token]}"
  end
end

Scenarios.routes.append do
  devise_for :members
  # Devise configures Warden once, which it did before this route existed.
  Devise.class_eval("@@warden_configured = nil", __FILE__, __LINE__)
  Devise.configure_warden!
  get "members/login"
  get "members/page"
end
