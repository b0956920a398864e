import { createRequestHandler } from "@react-router/express";
import express from "express";
import * as build from "./build/server/index.js";

express()
  .use(express.static(`${import.meta.dirname}/build/client`))
  .use(createRequestHandler({ build }))
  .listen(Number(process.env.PORT), "127.0.0.1");
