# frozen_string_literal: true

require "minitest/autorun"
require "net/http"
require "resolv"
require_relative "../lib/tidings/recording/connection"

# Fuzzes the parser of responses with a fixed seed, and checks its limits.
class ConnectionTest < Minitest::Test
  Connection = Tidings::Recording::Connection
  PATIENCE_S = 60
  REQUEST = "POST / HTTP/1.1\r\n\r\n"
  CREATED = "HTTP/1.1 201 Created\r\n"

  def setup = @listener = TCPServer.new("127.0.0.1", 0)

  def teardown = @listener.close

  def test_a_cut_or_damaged_response_never_yields_another_body
    random = Random.new(1)
    300.times do
      body = random.bytes(random.rand(40)).unpack1("H*")
      head, parts = frame(body, random)
      response = head + parts.join
      assert_equal body, outcome(response), response
      assert_equal :error, outcome(response[0, random.rand(response.size)]), response
      damaged = head + damage_framing(parts, random).join
      assert_includes [body, :error], outcome(damaged), damaged
    end
  end

  def test_a_response_is_refused_whichever_part_is_too_large
    filler = "a" * Connection::RESPONSE_BYTES_MAX
    interim = "HTTP/1.1 103 Early Hints\r\nLink: #{"a" * 1024}\r\n\r\n"
    chunked = "#{CREATED}Transfer-Encoding: chunked\r\n\r\n"
    {
      header: "#{CREATED}A: #{filler}\r\nContent-Length: 0\r\n\r\n",
      interim: "#{interim * (filler.size / 1024)}#{CREATED}Content-Length: 0\r\n\r\n",
      chunk_extension: "#{chunked}0;#{filler}\r\n\r\n",
      trailer: "#{chunked}0\r\nA: #{filler}\r\n\r\n"
    }.each { |part, response| assert_equal :error, outcome(response), part }
  end

  def test_each_response_on_a_connection_has_its_own_limit
    header = "A: #{"a" * (Connection::RESPONSE_BYTES_MAX / 2)}"
    response = "#{CREATED}#{header}\r\nContent-Length: 2\r\n\r\nok"
    serve(response * 3) do |connection|
      3.times { assert_equal [201, "ok"], connection.exchange(REQUEST, PATIENCE_S) }
    end
  end

  private

  # The body that a new connection reads from `response`, or `:error`.
  def outcome(response)
    serve(response) { |connection| connection.exchange(REQUEST, PATIENCE_S).last }
  rescue EOFError, Connection::MalformedResponse
    :error
  end

  # Yields a new connection to a server that sends these bytes, and then no more.
  def serve(bytes)
    connection = Connection.new(URI("http://127.0.0.1:#{@listener.addr[1]}"), PATIENCE_S)
    server = @listener.accept
    writer = Thread.new { send_all(server, bytes) }
    yield connection
  ensure
    connection&.close
    writer&.join
    server&.close
  end

  def send_all(server, bytes)
    server.write(bytes)
    server.close_write
  rescue Errno::ECONNRESET, Errno::ENOTCONN, Errno::EPIPE
    # The client has refused the response before its end.
  end

  # Returns the headers, and the parts after them. Only those of the framing end with a line break.
  def frame(body, random)
    start = ["", "HTTP/1.1 100 Continue\r\n\r\n"].sample(random:) + CREATED
    return ["#{start}Content-Length: #{body.size}\r\n\r\n", [body]] if random.rand(4).zero?

    chunks = body.scan(/.{1,#{random.rand(1..30)}}/).flat_map do |data|
      size = format(["%x", "%04X", "%x;a=b"].sample(random:), data.size)
      ["#{size}\r\n", data, "\r\n"]
    end
    ending = ["0\r\n\r\n", "0\r\nA: b\r\n\r\n"].sample(random:)
    ["#{start}Transfer-Encoding: chunked\r\n\r\n", [*chunks, ending]]
  end

  def damage_framing(parts, random)
    damaged = parts.map(&:dup)
    line = damaged.select { |part| part.end_with?("\n") }.sample(random:)
    line[random.rand(line.size)] = ["z", "-", "\0"].sample(random:) if line
    damaged
  end
end
