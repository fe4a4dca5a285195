import { deflateSync, inflateSync } from 'node:zlib'

export const compress = (block: Uint8Array): Uint8Array => new Uint8Array(deflateSync(block))
export const expand = (compressed: Uint8Array): Uint8Array => new Uint8Array(inflateSync(compressed))
