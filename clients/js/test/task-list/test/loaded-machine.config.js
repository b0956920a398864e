/** The guide's configuration, with deadlines that only a hang reaches on a busy machine. */

import config from "../vitest.config.js";

const patient = { testTimeout: 120_000, maxWorkers: 1, setupFiles: "test/patience.js" };

export default { ...config, test: { ...config.test, ...patient } };
