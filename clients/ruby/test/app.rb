# frozen_string_literal: true

# The application of the shared scenarios, and the further routes of test_rails.py, under Puma.
# Arguments: `inline` turns prepared statements off, `api` leaves out the browser's middleware,
# `stored` keeps sessions in the cache, and `fork` serves from a worker that is forked after the
# first recording. `devise` adds members.rb.

require "logger"
require "rails"
require "active_record/railtie"
require "action_controller/railtie"
# The guide's Gemfile has neither.
%w[action_mailer active_job].each { require "#{_1}/railtie" } unless ENV["BUNDLE_GEMFILE"]
require "puma"
require "puma/configuration"
require "devise" if ARGV.include?("devise")

ENV["BUNDLE_GEMFILE"] ? Bundler.require : require_relative("../lib/tidings")

ENV["DATABASE_URL"] = ENV.fetch("DATABASE_URL").sub(/\Asqlite:/, "sqlite3:")
ENV["DATABASE_URL"] = ENV.fetch("DATABASE_URL").sub(/\Amysql:/, "mysql2:")
ENV["DATABASE_URL"] += "#{ENV["DATABASE_URL"].include?("?") ? "&" : "?"}pool=2&checkout_timeout=60"
ENV["DATABASE_URL"] += "&prepared_statements=false" if ARGV.include?("inline")
ENV["DATABASE_URL"] += "&timeout=60000" if ENV["DATABASE_URL"].start_with?("sqlite")

# Reads a user before the router runs, as Warden does, and responds to preflights, as Rack::Cors.
class Authentication
  def initialize(app)
    @app = app
  end

  def call(env)
    return [204, { "access-control-allow-origin" => "*" }, []] if env["REQUEST_METHOD"] == "OPTIONS"

    Team.connection_pool.with_connection { Team.find(env["HTTP_USER"]) } if env["HTTP_USER"]
    @app.call(env)
  end
end

# Writes below the middleware that logs exceptions, as a hook of Warden can.
class Tracking
  def initialize(app)
    @app = app
  end

  def call(env)
    Visit.update_all(secret: "tracked") if env["HTTP_TRACK"]
    @app.call(env)
  end
end

# The application.
class Scenarios < Rails::Application
  config.load_defaults Rails::VERSION::STRING.to_f
  config.root = ENV.fetch("TMPDIR")
  config.api_only = ARGV.include?("api")
  config.cache_classes = true
  config.eager_load = false
  config.secret_key_base = "scenarios"
  config.hosts.clear
  config.logger = Logger.new($stdout, level: :warn)
  config.log_level = :warn
  config.cache_store = :memory_store
  config.session_store :cache_store, key: "session" if ARGV.include?("stored")
  config.action_controller.default_protect_from_forgery = false
  config.active_record.async_query_executor = :global_thread_pool if Rails::VERSION::MAJOR >= 7
  config.content_security_policy { |policy| policy.script_src :self, :http }
  config.content_security_policy_nonce_generator = ->(_request) { SecureRandom.hex }
  config.middleware.insert_before 0, Authentication
  config.middleware.use Tracking
end

$stdout.sync = true
Scenarios.initialize!

class Team < ActiveRecord::Base; end
class Note < ActiveRecord::Base; end
class Counter < ActiveRecord::Base; end
class Draft < ActiveRecord::Base; end
class Visit < ActiveRecord::Base; end

# A way to deliver mail, and an adapter for jobs.
class Receiver
  def initialize(_settings = nil) = super()

  def deliver!(_message) = Rails.root.join("effects").write("received\n", mode: "a")

  def enqueue_after_transaction_commit? = false

  alias enqueue deliver!
  alias enqueue_at deliver!
end

# The routes of the shared scenarios.
class TeamsController < ActionController::Base
  ROLLBACK = ActiveRecord::Rollback
  TEMPLATES = {
    "layouts/page.html.erb" => "<head><%= tidings_script %></head><body><%= yield %></body>",
    "page.html.erb" => "<main data-live><%= Team.find(params[:id]).name %> <%= notice %></main>",
    "cached.html.erb" => <<~ERB,
      <% cache "head" do %><%= tidings_script %><% end %>
      <% cache "name" do %><%= Team.find(params[:id]).name %><% end %>
      <%= render partial: "/note", collection: [params[:id]], cached: true %>
    ERB
    "name.html.erb" => <<~ERB,
      <%= action_name == "report" ? raw("<!doctype html><html><body>") : tidings_script %>
      <% cache action_name, expires_in: 600 do %><%= Team.find(params[:id]).name %><% end %>
    ERB
    "whole.html.erb" => <<~ERB,
      <% cache action_name do %>
        <head><%= tidings_script %></head><body><%= Team.find(params[:id]).name %></body>
      <% end %>
    ERB
    "_note.html.erb" => "<%= Note.find(note).title %>"
  }.freeze
  TEMPLATES.each do |name, source|
    path = Rails.root.join("views", name).tap { |file| file.dirname.mkpath }
    path.write(source) unless path.exist?
  end
  append_view_path Rails.root.join("views")

  def show = render(json: read_team)

  def search = params.merge!(id: params[:team]) && show

  def transaction = render(json: Team.transaction { read_team })

  def stream
    # Rack 2 buffers a body without this header, in order to compute its ETag.
    headers["Last-Modified"] = Time.now.httpdate
    self.response_body = Enumerator.new { |body| body << " " << read_team.to_json }
  end

  def error = read_team && raise("the action has failed")

  def caught
    title = Draft.transaction { Draft.where(id: params[:id]).pick("drafts.title") }
    render json: { title: }
  rescue ActiveRecord::StatementInvalid
    render json: { title: nil }
  end

  def many
    (1..1100).each { |id| Note.find_by(id:) }
    show
  end

  def values
    notes = Note.where(is_done: true).or(Note.where(created_at: Time.utc(2020, 1, 2, 3, 4, 5)))
    render json: read_team(notes.where.not(title: ["it's ? $1 %s :a é", "x"]))
  end

  def write
    Visit.where(id: 1).update_all(secret: "hunter2")
    show
  end

  # Each of Rack's two hooks serves one kind of request.
  def late
    sql = "delete from counters where id = 0"
    write = proc { Team.connection_pool.with_connection { |connection| connection.execute(sql) } }
    show
    return request.env["rack.after_reply"] << write if Tidings.refetch?(request)

    response.define_singleton_method(:abort, &write)
  end

  def own
    sql = [params[:id]].pack("H*")
    (1..1005).map { |number| sql.sub("NUMBER", number.to_s) }.uniq.each { Tidings.record(_1) }
    render json: {}
  end

  def literal
    [70_002, 70_003].each do |id|
      Team.connection.execute("update counters set label = 'hunter2' /* hunter2 */ " \
                              "where id <= #{id}")
    end
    Team.connection.execute("delete from counters where id = 0")
    show
  end

  def undone
    Team.transaction { run("update counters set views = views where id <= 70002") }
    undo("update counters set label = ''")
    partly
  end

  def partly
    Team.transaction { Team.count && undo("delete from counters") }
    show
  end

  def refused
    undo("update counters set label = ''")
    run("insert into visits values (1, '')")
  rescue ActiveRecord::RecordNotUnique
    show
  end

  def counted
    Counter.increment_counter(:views, params[:id])
    render json: Counter.select(:views, :label).find(params[:id])
  end

  def cached = render("/name", layout: false)

  def report = cached

  def remembered
    name = Rails.cache.fetch("hunter2", expires_in: 600) { read_team[:name] }
    render html: helpers.tidings_script + name
  end

  def tenant
    Team.transaction do
      Team.connection.execute("SET LOCAL search_path = tenant, public")
      show
    end
  end

  def fragment = render(plain: read_team[:name], content_type: "text/vnd.turbo-stream.html")

  def page
    headers[params[:header]] = params[:value] if params[:header]
    render("/page", layout: "page")
  end

  private

  def run(sql) = Team.connection.execute(sql)

  def undo(sql) = Team.transaction(requires_new: true) { run(sql).then { raise ROLLBACK } }

  def read_team(notes = Note.all)
    team = Team.find(params[:id])
    Thread.pass
    { name: team.name, titles: notes.where(team_id: team.id).order(:id).pluck(:title) }
  end
end

# What Rails 8 generates for authentication.
class Current < ActiveSupport::CurrentAttributes
  attribute :session
end

# The routes of the shared scenarios that have a session.
class AccountController < ActionController::Base
  protect_from_forgery with: :exception

  def login
    reset_session
    session[:user_id] = params[:user]
    redirect_to "/account/plain"
  end

  # Only the flash loads the session, and a refetch does not read that.
  def plain = render(inline: "<%= notice %><%= tidings_script %>")

  def logout
    reset_session
    head :ok
  end

  def renew
    session.update({})
    cookies.permanent[:theme] = "dark" if params[:theme]
    plain
  end

  def rotate
    session[:number] = session[:number].to_i + 1
    # Another request of this session runs meanwhile.
    Net::HTTP.get(URI(params[:during]), "Cookie" => request.headers["Cookie"]) if params[:during]
    render html: helpers.tidings_script + "|#{session[:number]}"
  end

  def assign
    values, removed = JSON.parse(params[:json])
    session.update(values)
    removed.each { |key| session.delete(key) }
    plain
  end

  def store
    render json: [session[:stored]]
    session[:stored] = JSON.parse(params[:json])
  end

  def stamp = (session[:seen_at] = Time.current) && plain

  def seal
    cookies.permanent.encrypted[:encrypted] = params[:text]
    cookies.permanent.signed[:signed] = params[:text]
    plain
  end

  def document = render(html: "<!doctype html>#{params[:head]}#{form_authenticity_token}".html_safe)

  def grant = (session[:once] = true) && head(:ok)

  def download = session.delete(:once) ? render(plain: "file") : head(:forbidden)

  def cart
    (session[:cart] ||= []) << "tea"
    plain
  end

  def public = plain && expires_in(1.minute, public: true)

  def cached = render(html: Rails.cache.fetch("account") { flash && helpers.tidings_script })

  def form
    parts = [helpers.tidings_script, form_authenticity_token, request.headers["Tidings-Refetch"]]
    render html: helpers.safe_join(parts, "|")
  end

  def current
    Current.session = Struct.new(:user_id).new(params[:user])
    plain
  end

  def devise
    request.env["warden"] = Struct.new(:config).new(Struct.new(:default_scope).new(:member))
    session["warden.user.member.key"] = [[params[:user].to_i], SecureRandom.hex]
    plain
  end
end

# A model in a second database.
class Archive < ActiveRecord::Base
  self.abstract_class = true
  establish_connection adapter: "sqlite3", database: ":memory:"
end

# The routes for what is particular to Rails.
class RailsController < TeamsController
  POOL = Concurrent::FixedThreadPool.new(1)
  RESUMED = Queue.new
  FINISHED = Queue.new

  def thread = render(json: Thread.new { read_in_executor }.value)

  def future = render(json: Concurrent::Promises.future_on(POOL) { read_in_executor }.value!)

  def fiber = render(json: Enumerator.new { |teams| teams << read_in_executor }.next)

  def async
    teams = Team.where(id: params[:id])
    teams = teams.load_async if teams.respond_to?(:load_async)
    Team.connection_pool.release_connection
    # Otherwise this thread could run the statement itself.
    Thread.pass while teams.instance_variable_get(:@future_result)&.pending?
    titles = Note.where(team_id: params[:id]).pluck(:title)
    render json: { name: teams.to_a.first.name, titles: }
  end

  def query_cache
    Tidings::Context.with(nil) { read_team }
    show
  end

  def apartment
    Team.connection.schema_search_path = "#{params[:schema]}, public"
    show
  ensure
    Team.connection.schema_search_path = "public"
  end

  def setting
    Team.connection.execute("SET app.user_id = 7")
    show
  ensure
    Team.connection_pool.remove(Team.connection.tap(&:disconnect!))
  end

  def isolated
    Team.transaction do
      Team.connection.execute("SET LOCAL timezone = 'UTC'")
      Team.connection.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
      show
    end
  end

  def rescued
    Team.transaction { Note.where("1 / (id - id) = 1").load }
  rescue ActiveRecord::StatementInvalid
    show
  end

  def types
    types = ActiveRecord::Type
    binds = [2**60, 0.5, BigDecimal("1.10"), types::Binary::Data.new("\xFF".b), "{#{params[:id]}}",
             "é".encode("ISO-8859-1")]
    render json: Team.connection.select_all(<<~SQL, "Types", binds).rows
      SELECT name FROM teams WHERE $1::int8 = #{2**60} AND $2::float8 = 0.5 AND $3::numeric = 1.1
        AND $4::bytea = '\\xff' AND ARRAY[id] = $5 AND $6 = 'é'
    SQL
  end

  def archive
    Archive.connection.select_value("SELECT 1")
    Archive.connection.select_value("SELECT 70002", "SolidCache::Entry Load")
    Tidings.follow(Visit, max_age_s: 5.minutes)
    show
  end

  def fetched
    options = { expires_in: params[:ttl]&.to_i }
    key = request.fullpath
    Rails.cache.public_send(params[:multi] ? :fetch_multi : :fetch, key, options) { read_team }
    page
  end

  def forked = Process.wait(fork { exit! }) && page

  # Runs a statement in a thread that outlives the request.
  def outlived
    sql = "#{params[:verb]} from counters where id = 0"
    is_own = action_name == "outlived_own"
    guard = Tidings::Context.visit.guard
    Thread.new do
      is_expired = RESUMED.pop
      guard.define_singleton_method(:expired?) { is_expired }
      Team.connection_pool.with_connection { |db| is_own ? Tidings.record(sql) : db.execute(sql) }
    ensure
      FINISHED << true
    end
    show
  end

  def outlived_own = outlived

  def resume
    RESUMED << params.key?(:expired)
    render json: FINISHED.pop
  end

  def unhooked
    Tidings::Hooks.attach(Comparable, Tidings::Context::Pool)
    page
  end

  def collection = render("/cached", layout: false)

  def whole = render("/whole", layout: false)

  def fresh = stale?(etag: "same", last_modified: Time.utc(2020)) && page

  def streamed_page
    headers["Last-Modified"] = Time.now.httpdate
    render("/page", layout: "page", stream: true)
  end

  def missing = render("/page", layout: "page", status: 404)

  def gone = page && (self.status = 410)

  def schema
    source = Rails::VERSION::STRING.to_f >= 7.2 ? Team.connection_pool : Team.connection
    render plain: ActiveRecord::SchemaDumper.dump(source, StringIO.new).string
  end

  def sign_in = redirect_to("/", notice: "Welcome")

  def count
    session[:views] = session[:views].to_i + 1
    page
  end

  def document = render(inline: "<!doctype html><%= notice %> <%= Tidings.refetch?(request) %>")

  # The SET outdates the connection's description just before a write.
  def mysql
    Team.connection.execute("SET time_zone = '+03:00'")
    render json: [Counter.where(id: ..70_002).update_all(label: "it's hunter2")]
  end

  def manual
    Tidings.record("select name from teams where id = ?", [params[:id].to_i])
    head :ok
  end

  def own_cache = render(json: [Tidings.bypass_cache?])

  private

  def read_in_executor = Rails.application.executor.wrap { read_team }
end

# The routes whose writes a refetch must not make.
class WritesController < TeamsController
  POOL = RailsController::POOL
  STORE_EVENT = "ActiveRecord::SessionStore::Session Destroy"

  rescue_from(Exception) { |error| logger.error(error.inspect) && raise(error) }
  before_action { params[:id] = 70_001 }

  def raw
    return stream_after_space if params.key?(:stream)

    params.key?(:caught) ? commit_catching : commit
    show
  end

  def effect
    if params[:name] == "mail"
      mailer = Class.new(ActionMailer::Base) { def note = mail(from: "a@a.test", body: "") }
      mailer.note.tap { |message| message.delivery_method(Receiver) }.deliver_now
    else
      Class.new(ActiveJob::Base) { self.queue_adapter = Receiver.new }.perform_later
    end
    show
  end

  def misplaced
    case params[:place]
    when "thread" then Thread.new { write_in_executor }.value || raise("no value")
    when "future" then Concurrent::Promises.future_on(POOL) { write_in_executor }.value!
    when "rescue" then write_or_log
    when "store" then Team.connection.execute("delete from counters where id = 0", STORE_EVENT)
    when "template" then return render(inline: "<%= Visit.update_all(secret: 'written') %>")
    end
    show
  end

  private

  def commit
    sql = params[:hex] ? [params[:hex]].pack("H*") : "update visits set secret = 'written'"
    Team.connection_pool.with_connection { |db| db.transaction { db.execute(sql) } }
  end

  def commit_catching
    commit
  rescue Exception # rubocop:disable Lint/RescueException
    nil
  end

  def stream_after_space
    headers["Last-Modified"] = Time.now.httpdate
    self.response_body = Enumerator.new do |body|
      body << " "
      commit
      body << read_team.to_json
    end
  end

  def write_in_executor = Rails.application.executor.wrap { commit }

  def write_or_log
    commit
  rescue StandardError => e
    logger.error(e.inspect)
  end
end

# Responds in another thread.
class LiveController < TeamsController
  include ActionController::Live

  def live
    headers["Last-Modified"] = Time.now.httpdate
    response.stream.write(" ")
    Visit.update_all(secret: "written") if params[:write]
    response.stream.write(Team.connection_pool.with_connection { read_team }.to_json)
  ensure
    response.stream.close
  end
end

require_relative "members" if ARGV.include?("devise")

Scenarios.routes.draw do
  AccountController.action_methods.each do |action|
    match "account/#{action}", to: "account##{action}", via: %i[get post]
  end
  get "live/:id", to: "live#live"
  RailsController.instance_methods(false).each do |action|
    get "#{action}/:id", to: "rails##{action}"
  end
  post "account/extend", to: "account#renew"
  get "run/:hex", to: "writes#raw"
  get "effect/:name", to: "writes#effect"
  get "misplaced/:place", to: "writes#misplaced"
  post "search", to: "teams#search"
  match "teams/:id", to: "teams#show", via: %i[get post]
  TeamsController.action_methods.each do |action|
    match "#{action}/:id", to: "teams##{action}", via: %i[get post put]
  end
end

if ARGV.include?("fork")
  Rack::MockRequest.new(Rails.application).get("/teams/70001", "HTTP_TIDINGS_RECORD" => "1")
  ActiveRecord::Base.connection_pool.disconnect!
end

configuration = Puma::Configuration.new(config_files: ["-"]) do |puma|
  puma.app Rails.application
  puma.bind "tcp://127.0.0.1:#{ENV.fetch("PORT")}"
  puma.threads 8, 8
  puma.workers ARGV.include?("fork") ? 1 : 0
end
Puma::Launcher.new(configuration).run
