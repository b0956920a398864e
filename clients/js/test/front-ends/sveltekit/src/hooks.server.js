import { liveServer } from "@tidings/client/record";

liveServer();
