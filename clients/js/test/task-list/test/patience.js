/** Lets `findBy…` wait for longer than its default of a second. */

import { configure } from "@testing-library/react";

configure({ asyncUtilTimeout: 60_000 });
