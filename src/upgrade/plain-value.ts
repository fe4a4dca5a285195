/** A plain value, which can be passed in calls and kept in the key-value store. */
export type Value =
  null | undefined | boolean | number | bigint | string | Uint8Array | Date | Value[] | { [key: string]: Value }
