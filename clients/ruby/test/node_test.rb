# frozen_string_literal: true

require "concurrent"
require "json"
require "minitest/autorun"
require "net/http"
require "openssl"
require "resolv"
require_relative "../lib/tidings/recording/connection"
require_relative "../lib/tidings/recording/node"

# The calls to one server, which responds with given bytes.
class NodeTest < Minitest::Test
  PATIENCE_S = 60
  CREATED = "HTTP/1.1 201 Created\r\n"
  EMPTY_OBJECT = "#{CREATED}Content-Length: 2\r\n\r\n{}".freeze
  CHUNKS = "transfer-encoding: chunked\r\n\r\n1;x\r\n{\r\n1\r\n}\r\n0\r\nA: b\r\n\r\n"

  def setup
    @listener = TCPServer.new("127.0.0.1", 0)
    @address = "127.0.0.1:#{@listener.addr[1]}"
    @node = Tidings::Recording::Node.new("http://#{@address}/live/", "hunter2")
    @requests = []
  end

  def teardown
    @server&.kill&.join
    @listener.close
  end

  def test_a_request_has_the_prefix_the_token_and_its_length_in_bytes
    serve([EMPTY_OBJECT])
    call(body: "é" * 1_000_000)
    headers = "Host: #{@address}\r\nContent-Type: application/json\r\n" \
              "Authorization: Bearer hunter2\r\nContent-Length: 2000000\r\n\r\n"
    assert_equal ["POST /live/v1/recordings HTTP/1.1\r\n#{headers}#{"é" * 1_000_000}".b], @requests
  end

  def test_each_framing_that_ends_by_itself_keeps_the_connection
    serve([EMPTY_OBJECT, CREATED + CHUNKS, "HTTP/1.1 204 No Content\r\n\r\n", EMPTY_OBJECT])
    assert_equal ["{}", "{}", "", "{}"], Array.new(4) { call }
  end

  def test_an_interim_response_is_skipped
    serve(["HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n#{EMPTY_OBJECT}"])
    assert_equal "{}", call
  end

  def test_a_connection_that_the_server_ends_is_replaced
    closing = "#{CREATED}Connection: Close\r\nContent-Length: 2\r\n\r\n{}"
    serve([closing, "unexpected"], ["#{CREATED}\r\n{}"], [EMPTY_OBJECT], [EMPTY_OBJECT])
    assert_equal ["{}"] * 4, Array.new(4) { call }
  end

  def test_what_a_server_sends_unasked_is_not_taken_for_a_response
    timeout = "HTTP/1.1 408 Request Timeout\r\nContent-Length: 0\r\n\r\n"
    # It arrives with the previous response, or afterwards.
    [[timeout, ""], ["", timeout]].each do |early, late|
      first = Thread.new { @listener.accept.tap { |client| client.write(EMPTY_OBJECT + early) } }
      @node = Tidings::Recording::Node.new("http://#{@address}", "")
      call
      first.value.write(late)
      serve([EMPTY_OBJECT])
      assert_equal "{}", call
    end
  end

  def test_a_length_can_be_repeated_or_folded
    lengths = ["2, 2", "2\r\ncontent-length: 2", "\r\n 2"]
    serve(lengths.map { |length| "#{CREATED}Content-Length: #{length}\r\n\r\n{}" })
    assert_equal ["{}"] * 3, Array.new(3) { call }
  end

  def test_a_malformed_response_is_an_error
    lengths = [3, 10**20, "2x", "", "2, 1", "2\r\nContent-Length: 1"]
              .map { |length| "#{CREATED}Content-Length: #{length}\r\n\r\n{}" }
    responses = ["", "SSH-2.0\r\n\r\n", "#{CREATED}Transfer-Encoding: chunked\r\n\r\n-1\r\n"]
    serve(*(responses += lengths).map { |response| [response] })
    responses.each { assert_match(/cannot reach/, failure) }
  end

  def test_a_late_response_is_not_taken_for_the_next_one
    assert_match(/did not respond within 0.01 s/, failure(timeout_s: 0.01))
    late = @listener.accept
    late.write("#{CREATED}Content-Length: 4\r\n\r\nlate")
    serve([EMPTY_OBJECT])
    assert_equal "{}", call
  end

  def test_a_refusal_names_its_fix
    serve([%(HTTP/1.1 400 Bad\r\n\r\n{"error":{"detail":"send less"}})])
    assert_match(/responded with 400; send less/, failure)
  end

  def test_malformed_settings_are_reported
    [[@address, ""], ["http://[", ""], ["http://#{@address}", "hun\nter2"]].each do |settings|
      @node = Tidings::Recording::Node.new(*settings)
      assert_match(/TIDINGS_URL must be/, failure)
    end
  end

  def test_tls_needs_a_trusted_certificate_for_the_host
    @node = Tidings::Recording::Node.new("https://#{@address}", "")
    assert_match(/did not respond/, failure(timeout_s: 0.01))
    @listener.accept.close
    serve_tls("IP:127.0.0.1", is_trusted: false) { assert_match(/SSLError/, failure) }
    serve_tls("DNS:other.test", is_trusted: true) { assert_match(/SSLError/, failure) }
    assert_empty @requests
    serve_tls("IP:127.0.0.1", is_trusted: true) { assert_equal "{}", call }
  end

  private

  def call(body: "{}", timeout_s: PATIENCE_S)
    @node.call("POST", "/v1/recordings", body, timeout_s)
  end

  def failure(**options) = assert_raises(Tidings::Recording::CallError) { call(**options) }.message

  # Each list has the responses on one connection, which is then closed.
  def serve(*lists, listener: @listener)
    @server = Thread.new do
      lists.each do |responses|
        respond(listener.accept, responses)
      rescue OpenSSL::SSL::SSLError, Errno::ECONNRESET
        next
      end
    end
  end

  def respond(client, responses)
    responses.each do |response|
      break unless (headers = client.gets("\r\n\r\n"))

      @requests << (headers.b + client.read(headers[/Content-Length: (\d+)/, 1].to_i))
      client.write(response)
    end
    client.close
  end

  def serve_tls(name, is_trusted:)
    command = %w[openssl req -x509 -nodes -newkey ed25519 -keyout -]
    command += ["-subj", "/CN=#{name} #{is_trusted}", "-addext", "subjectAltName=#{name}"]
    pem = IO.popen(command, err: File::NULL, &:read)
    certificate = OpenSSL::X509::Certificate.new(pem)
    OpenSSL::SSL::SSLContext::DEFAULT_CERT_STORE.add_cert(certificate) if is_trusted
    context = OpenSSL::SSL::SSLContext.new.add_certificate(certificate, OpenSSL::PKey.read(pem))
    serve([EMPTY_OBJECT], listener: OpenSSL::SSL::SSLServer.new(@listener, context))
    yield
    @server.join
  end
end
