/** The first byte of a dump: the kind of its value, which is Redis's RDB type number. */
export const KIND = {
  string: 0,
  list: 1,
  set: 2,
  /** A sorted set with its scores as text, written up to Redis 3. */
  sortedSetText: 3,
  hash: 4,
  sortedSet: 5,
  module: 7,
  listZiplist: 10,
  setIntset: 11,
  sortedSetZiplist: 12,
  hashZiplist: 13,
  /** A list whose nodes are ziplists, written up to Redis 6. */
  listZiplists: 14,
  /** The stream encoding up to Redis 6. */
  stream1: 15,
  hashListpack: 16,
  sortedSetListpack: 17,
  listListpacks: 18,
  stream2: 19,
  /** From Redis 7.2 on. */
  setListpack: 20,
  stream3: 21,
  /**
   * Hashes with field expiry, in release candidates of Redis 7.4. Valkey 9 uses 22 for a different layout.
   */
  hashAbsolute: 22,
  hashAbsoluteListpack: 23,
  /** Hashes with field expiry: from Redis 7.4 on. */
  hashDeadlines: 24,
  hashDeadlinesListpack: 25,
  /** Redis 8.6: with the ids of idempotent producers. */
  stream4: 26,
  /** Redis 8.8: with pending entries that are not assigned to a consumer. */
  stream5: 27,
  /** Redis 8.10: a hash with all its fields first, and then the values in a listpack or as strings. */
  hashTemplateListpack: 29,
  hashTemplate: 31,
} as const;

/** Content of a list node: one element, or a listpack of several. */
export const NODE = { plain: 1, packed: 2 } as const;

/** How the fields of a hash template are stored. */
export const TEMPLATE_FIELDS = { listpack: 0, strings: 1 } as const;

/** The RDB version that Redis 7.0 writes. */
export const VERSION = 10;
/** The first RDB version with hash field expiry. */
export const VERSION_FIELD_EXPIRY = 12;
/** The first RDB version with the kind `stream5`. */
export const VERSION_STREAM5 = 14;
/** The first RDB version with hash templates. Dragonfly uses their kinds for other types in older ones. */
export const VERSION_TEMPLATES = 15;
/** The RDB version of Redis 8.8, the newest that entries of formats 6 to 10 accept. It must not change. */
export const VERSION_NEWEST = 14;
/** The RDB version of Valkey 9. From this version on, kinds above 21 are specific to Valkey. */
export const VERSION_VALKEY = 80;
/** Size of the footer, which holds the version and the checksum. */
export const FOOTER_BYTES = 10;
