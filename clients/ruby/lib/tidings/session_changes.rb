# frozen_string_literal: true

module Tidings
  # Detects whether an htmx request has changed its session's data, for `Tidings-Wrote`.
  module SessionChanges
    # @return [void]
    def self.install
      require "action_dispatch/request/session"
      ActionDispatch::Request::Session.prepend(self)
    end

    # @return [Boolean, nil]
    def tidings_changed? = @tidings_initial && @tidings_initial != tidings_snapshot

    private

    def load!
      super.tap { @tidings_initial ||= tidings_snapshot if @req.has_header?("HTTP_HX_REQUEST") }
    end

    def tidings_snapshot = @delegate.except("session_id", "flash", "_csrf_token").compact.inspect
  end
end
