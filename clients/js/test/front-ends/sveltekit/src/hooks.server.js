import { liveHandler } from "@tidings/client/record";

export const handle = liveHandler(({ event, resolve }) => resolve(event));
