export { readRefusal, retryAfterMs } from "../core/response.js";
