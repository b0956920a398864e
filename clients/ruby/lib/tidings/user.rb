# frozen_string_literal: true

module Tidings
  # The digest of the signed-in user, whose change or loss the page takes as a sign-out. A first
  # view can safely lack it, so it is left out wherever a cache could pass it to another user.
  module User
    ATTRIBUTE = / data-tidings-user="\h{16}"/

    class << self
      # @param controller [ActionController::Base]
      # @return [String, nil] nil unless the user is known without a query
      def digest(controller)
        return if controller.response.cache_control[:public]

        id = current_id || session_id(controller.request)
        return unless id.is_a?(String) || id.is_a?(Integer)

        key = Rails.application.secret_key_base
        OpenSSL::HMAC.hexdigest("SHA256", key, "tidings.user:#{id}")[0, 16]
      end

      # @param cache_control [String]
      # @return [Boolean] true if this header invites a shared cache to store the response
      def shareable?(cache_control)
        cache_control.match?(/public|s-maxage|max-age=[1-9]/) &&
          !cache_control.match?(/private|no-store/)
      end

      # @param html [String]
      # @return [String] one of the same length, without the digest
      def blank(html)
        html.b.gsub(ATTRIBUTE) { |attribute| " " * attribute.size }.force_encoding(html.encoding)
      end

      private

      # The `Current.user` that Rails 8 generates would load the user.
      def current_id
        return unless defined?(::Current) && ::Current < ActiveSupport::CurrentAttributes

        attributes = ::Current.instance.attributes
        attributes[:session].try(:user_id) || attributes[:user].try(:id)
      end

      # Devise stores `[[id], salt]`.
      def session_id(request)
        return unless session_at_hand?(request)

        scope = request.env["warden"]&.config&.default_scope
        [request.session["warden.user.#{scope}.key"]].flatten.first || request.session[:user_id]
      end

      # A first view can load the session just for the flash, which its refetches do not read. They
      # can decode a cookie instead, but another store would need a query.
      def session_at_hand?(request)
        is_loaded = request.session.try(:loaded?)
        is_cookie = Rails.configuration.session_store == ActionDispatch::Session::CookieStore
        return is_loaded || is_cookie if Tidings.refetch?(request)

        is_loaded && (is_cookie || !request.try(:flash_hash))
      end
    end
  end
end
