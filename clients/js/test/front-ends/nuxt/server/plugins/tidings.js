import { liveServer } from "@tidings/client/record";

export default defineNitroPlugin(() => liveServer());
