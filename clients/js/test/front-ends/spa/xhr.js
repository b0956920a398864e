/** For the tests of XMLHttpRequest, which call these themselves. */

import { connectPage } from "@tidings/client/page";
import axios from "axios";

Object.assign(globalThis, { axios, connectPage });
