// Runs Pusher's Java client for ../pusher_libraries.py, with the commands of driver.js.

import com.google.gson.*;
import com.pusher.client.Pusher;
import com.pusher.client.PusherOptions;
import com.pusher.client.channel.*;
import com.pusher.client.connection.*;
import com.pusher.client.util.*;
import java.util.*;
import java.util.concurrent.*;

public class Driver {
  static final List<Tab> tabs = new ArrayList<>();

  public static void main(String[] arguments) {
    var gson = new Gson();
    var input = new Scanner(System.in);
    while (input.hasNextLine()) {
      var result = run(JsonParser.parseString(input.nextLine()).getAsJsonArray());
      System.out.println(gson.toJson(Collections.singletonMap("result", result)));
    }
    // The client's threads would keep the process alive.
    System.exit(0);
  }

  static Object run(JsonArray command) {
    var name = command.get(0).getAsString();
    if (name.equals("connect")) {
      var key = command.get(2).getAsString();
      tabs.add(new Tab(key, command.get(3).getAsInt(), command.get(4).getAsString()));
      return tabs.size() - 1;
    }
    var tab = tabs.get(command.get(1).getAsInt());
    var channel = command.size() > 2 ? command.get(2).getAsString() : null;
    switch (name) {
      case "subscribe" -> tab.subscribe(channel);
      case "unsubscribe" -> tab.pusher.unsubscribe(channel);
      case "whisper" -> tab.whisper(channel, command.get(3).toString());
      case "sign_in" -> tab.pusher.signin();
      case "disconnect" -> tab.pusher.disconnect();
      case "view" -> { return tab.view(); }
      default -> throw new IllegalArgumentException(name);
    }
    return null;
  }
}

class Tab
    implements ConnectionEventListener,
        PresenceChannelEventListener,
        PrivateEncryptedChannelEventListener {
  static final String[] EVENTS = {
    "App\\Events\\OrderShipped", "client-typing", "pusher:cache_miss"
  };

  final Pusher pusher;
  final Map<String, List<JsonElement>> subscribed = new ConcurrentHashMap<>();
  final List<List<Object>> events = new CopyOnWriteArrayList<>();
  final List<String> errors = new CopyOnWriteArrayList<>();

  Tab(String key, int port, String backendUrl) {
    var options = new PusherOptions().setHost("127.0.0.1").setWsPort(port).setUseTLS(false);
    options.setChannelAuthorizer(new HttpChannelAuthorizer(backendUrl + "/channel"));
    options.setUserAuthenticator(new HttpUserAuthenticator(backendUrl + "/user"));
    pusher = new Pusher(key, options);
    pusher.user().bindGlobal(event -> see("user", event.getEventName(), event.getData()));
    pusher.connect(this, ConnectionState.ALL);
  }

  void subscribe(String channel) {
    if (channel.startsWith("private-encrypted-")) {
      pusher.subscribePrivateEncrypted(channel, this, EVENTS);
    } else if (channel.startsWith("private-")) {
      pusher.subscribePrivate(channel, this, EVENTS);
    } else if (channel.startsWith("presence-")) {
      pusher.subscribePresence(channel, this, EVENTS);
    } else {
      pusher.subscribe(channel, this, EVENTS);
    }
  }

  void whisper(String name, String data) {
    var isPresence = name.startsWith("presence-");
    var channel = isPresence ? pusher.getPresenceChannel(name) : pusher.getPrivateChannel(name);
    channel.trigger("client-typing", data);
  }

  Map<String, Object> view() {
    var view = new HashMap<String, Object>(Map.of("subscribed", subscribed, "events", events));
    view.put("errors", errors);
    view.put("socket_id", pusher.getConnection().getSocketId());
    view.put("state", pusher.getConnection().getState().name().toLowerCase(Locale.ROOT));
    view.put("user", pusher.user().userId());
    return view;
  }

  void see(String channel, String event, String data) {
    events.add(List.of(channel, event, JsonParser.parseString(data)));
  }

  public void onConnectionStateChange(ConnectionStateChange change) {}

  public void onError(String message, String code, Exception cause) {
    errors.add(message);
  }

  public void onEvent(PusherEvent event) {
    see(event.getChannelName(), event.getEventName(), event.getData());
  }

  public void onSubscriptionSucceeded(String channel) {
    subscribed.putIfAbsent(channel, List.of());
  }

  public void onUsersInformationReceived(String channel, Set<User> users) {
    var members = users.stream().map(user -> JsonParser.parseString(user.getInfo()));
    subscribed.put(channel, members.toList());
  }

  public void userSubscribed(String channel, User user) {
    see(channel, "pusher:member_added", user.getInfo());
  }

  public void userUnsubscribed(String channel, User user) {
    see(channel, "pusher:member_removed", user == null ? "null" : user.getInfo());
  }

  public void onAuthenticationFailure(String message, Exception cause) {
    cause.printStackTrace();
  }

  public void onDecryptionFailure(String event, String reason) {
    System.err.println(event + ": " + reason);
  }
}
