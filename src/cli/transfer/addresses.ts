export const DEFAULT_HOST = '127.0.0.1';
/** Client address of a node with default settings. */
export const DEFAULT_CLIENT_ADDRESS: string = `${DEFAULT_HOST}:6380`;
