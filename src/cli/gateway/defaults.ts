/** The default limits of a gateway. */
export const GATEWAY_DEFAULTS = { waitMs: 30_000, clientsMax: 10_000, bufferBytesMax: 268_435_456 } as const;
