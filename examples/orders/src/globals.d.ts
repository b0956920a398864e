// Defined by the bundler.
declare const TIDINGS_URL: string;
declare const DATABASE_PATH: string;
