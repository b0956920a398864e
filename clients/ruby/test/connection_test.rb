# frozen_string_literal: true

require "minitest/autorun"
require "net/http"
require "resolv"
require_relative "../lib/tidings/recording/connection"

# Fuzzes the parser of responses, with a fixed seed.
class ConnectionTest < Minitest::Test
  Connection = Tidings::Recording::Connection
  PATIENCE_S = 60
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

  private

  # The body that a new connection reads from `response`, or `:error`.
  def outcome(response)
    connection = Connection.new(URI("http://127.0.0.1:#{@listener.addr[1]}"), PATIENCE_S)
    server = @listener.accept
    server.write(response)
    server.close_write
    connection.exchange("POST / HTTP/1.1\r\n\r\n", PATIENCE_S).last
  rescue EOFError, Connection::MalformedResponse
    :error
  ensure
    connection&.close
    server&.close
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
