/** The entry of a store's channel chunk. `sse.ts` explains why it names the store. */

export { openChannel } from "../bindings/channel.js";
export {} from "../store.js";
