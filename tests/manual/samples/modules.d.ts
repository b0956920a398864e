/** Modules that samples import, and that are not installed. */

declare module "*.vue";
declare module "next/headers";
declare module "@react-native-async-storage/async-storage";
