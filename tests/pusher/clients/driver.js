// Runs pusher-js, Laravel Echo and Pusher's server library for ../pusher_libraries.py.

import { createInterface } from "node:readline";
import Echo from "laravel-echo";
import Backend from "pusher";
import Pusher from "pusher-js";

/** Subscribes through the API of pusher-js. */
function plain(options) {
  const pusher = new Pusher(options.key, { ...options, cluster: "unused" });
  return {
    pusher,
    subscribe(name, subscribed, see) {
      pusher.subscribe(name).bind_global((event, data) => {
        if (event === "pusher:subscription_succeeded")
          subscribed(Object.values(data.members ?? {}));
        else if (event.startsWith("pusher:member_")) see(event, data.info);
        else see(event, data);
      });
    },
    unsubscribe: (name) => pusher.unsubscribe(name),
    whisper: (name, data) => pusher.channel(name).trigger("client-typing", data),
  };
}

/** Subscribes through the API of Echo, which adds the prefixes of channels and events itself. */
function echo(options) {
  const client = new Echo({ ...options, Pusher, withoutInterceptors: true });
  const methods = {
    "private-encrypted-": "encryptedPrivate",
    "private-": "private",
    "presence-": "join",
    "": "channel",
  };
  function channel(name) {
    const prefix = Object.keys(methods).find((start) => name.startsWith(start));
    return client[methods[prefix]](name.slice(prefix.length));
  }
  return {
    pusher: client.connector.pusher,
    subscribe(name, subscribed, see) {
      const joined = channel(name)
        .listen("OrderShipped", (data) => see("App\\Events\\OrderShipped", data))
        .listenForWhisper("typing", (data) => see("client-typing", data))
        .on("pusher:cache_miss", (data) => see("pusher:cache_miss", data))
        .error((error) => see("pusher:subscription_error", error));
      if (!name.startsWith("presence-")) return joined.subscribed(() => subscribed([]));
      joined
        .here(subscribed)
        .joining((info) => see("pusher:member_added", info))
        .leaving((info) => see("pusher:member_removed", info));
    },
    unsubscribe: (name) => client.leaveChannel(name),
    whisper: (name, data) => channel(name).whisper("typing", data),
  };
}

const libraries = {
  "pusher-js": plain,
  "echo-reverb": (options) => echo({ ...options, broadcaster: "reverb" }),
  "echo-pusher": (options) => echo({ ...options, broadcaster: "pusher", cluster: "unused" }),
};

/** The server library, with the names and arguments of Python's. */
function backendMethods(backend) {
  const get = (path, params) => backend.get({ path, params });
  return {
    authenticate: (channel, socketId, member) =>
      backend.authorizeChannel(socketId, channel, member),
    authenticate_user: (socketId, user) => backend.authenticateUser(socketId, user),
    trigger: (channels, event, data, socket_id) =>
      backend.trigger(channels, event, data, { socket_id }),
    trigger_batch: (batch) => backend.triggerBatch(batch),
    send_to_user: (user, event, data) => backend.sendToUser(user, event, data),
    terminate_user_connections: (user) => backend.terminateUserConnections(user),
    channels_info: (filter_by_prefix, info) => get("/channels", { filter_by_prefix, info }),
    channel_info: (channel, info) => get(`/channels/${channel}`, { info }),
    users_info: (channel) => get(`/channels/${channel}/users`),
    is_valid_webhook: (headers, rawBody) => backend.webhook({ headers, rawBody }).isValid(),
  };
}

const tabs = [];

const commands = {
  connect(library, key, wsPort, backendUrl) {
    const client = libraries[library]({
      key,
      wsHost: "127.0.0.1",
      wsPort,
      forceTLS: false,
      enabledTransports: ["ws"],
      enableStats: false,
      channelAuthorization: { endpoint: `${backendUrl}/channel` },
      userAuthentication: { endpoint: `${backendUrl}/user`, headers: {} },
    });
    const tab = { ...client, subscribed: {}, events: [], errors: [] };
    tab.pusher.connection.bind("error", ({ data }) => tab.errors.push(data?.message));
    tab.pusher.user.bind_global((event, data) => tab.events.push(["user", event, data]));
    return tabs.push(tab) - 1;
  },
  subscribe(index, channel) {
    const { subscribe, subscribed, events } = tabs[index];
    subscribe(
      channel,
      (members) => Object.assign(subscribed, { [channel]: members }),
      (event, data) => events.push([channel, event, data ?? {}]),
    );
  },
  unsubscribe: (index, channel) => void tabs[index].unsubscribe(channel),
  whisper: (index, channel, data) => void tabs[index].whisper(channel, data),
  sign_in: (index) => tabs[index].pusher.signin(),
  disconnect: (index) => tabs[index].pusher.disconnect(),
  view(index) {
    const { pusher, subscribed, events, errors } = tabs[index];
    const { socket_id, state } = pusher.connection;
    return { socket_id, state, user: pusher.user.user_data?.id, subscribed, events, errors };
  },
  async backend(options, method, parameters) {
    const backend = new Backend({ ...options, host: "127.0.0.1", useTLS: false });
    const result = await backendMethods(backend)[method](...parameters);
    return result.json ? result.json() : result;
  },
};

for await (const line of createInterface({ input: process.stdin })) {
  const [name, ...parameters] = JSON.parse(line);
  try {
    console.log(JSON.stringify({ result: await commands[name](...parameters) }));
  } catch (error) {
    console.log(JSON.stringify({ error: `${error.stack} ${error.body ?? ""}` }));
  }
}
