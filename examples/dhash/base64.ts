export const toBytes = (block: string): Uint8Array => new Uint8Array(Buffer.from(block, 'base64'))
export const toBase64 = (block: Uint8Array): string => Buffer.from(block).toString('base64')
