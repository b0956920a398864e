/** The entry of a store's channel chunk. `load.ts` explains why it names the store. */

export {} from "../../connection/direct-link.js";
export {} from "../backend/references.js";
export { openChannel } from "../bindings/channel.js";
export {} from "../bindings/with-channels.js";
export {} from "../bindings/with-confirmation.js";
export {} from "../mutations.js";
export {} from "../paging/pages.js";
export {} from "../persist/key-value.js";
export {} from "../persist/link.js";
export {} from "../persist/outbox.js";
export {} from "../persist/stored-records.js";
export {} from "../store.js";
