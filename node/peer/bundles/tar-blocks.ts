/**
 * Encodes the parts of a canonical tar archive that surround the contents of its files (SPEC U2). The hashes of released bundles
 * depend on these bytes, which are those that `tar-stream` writes. That library offers them only through a stream for each entry,
 * which costs more than reading a small file.
 */

export interface TarHeader {
  name: string
  type: 'file' | 'directory' | 'symlink'
  mode: number
  size: number
  /** The target of a symlink. */
  linkname?: string | undefined
}

const BLOCK = 512
const NAME_BYTES = 100
const PREFIX_BYTES = 155
/** The offsets of the fields of a ustar header. */
const AT = { mode: 100, size: 124, checksum: 148, type: 156, linkname: 157, magic: 257, devices: 329, prefix: 345 }
const TYPE_FLAGS = { file: '0', symlink: '2', directory: '5', extension: 'x' }
const EXTENDED = 'PaxHeader'

export const END_OF_TAR: Uint8Array = new Uint8Array(2 * BLOCK)

/** Returns the zeros that follow contents of this size. */
export const paddingFor = (size: number): Uint8Array => END_OF_TAR.subarray(0, -size & (BLOCK - 1))

const toOctal = (value: number, digits: number): string => `${value.toString(8).padStart(digits, '0')} `

/** The owner, the time and the device numbers are zero. The checksum counts its own field as spaces. */
const TEMPLATE = Buffer.alloc(BLOCK)
TEMPLATE.write(`${toOctal(0, 6)}\0`.repeat(3) + toOctal(0, 11).repeat(2) + ' '.repeat(8), AT.mode)
TEMPLATE.write('ustar\x0000', AT.magic)
TEMPLATE.write(`${toOctal(0, 6)}\0`.repeat(2), AT.devices)

type Fields = Omit<TarHeader, 'type'> & { type: keyof typeof TYPE_FLAGS }

function encodeBlock({ name, type, mode, size, linkname }: Fields, prefix = ''): Buffer {
  const block = Buffer.from(TEMPLATE)
  block.write(name)
  block.write(toOctal(mode, 6), AT.mode)
  block.write(toOctal(size, 11), AT.size)
  block[AT.type] = TYPE_FLAGS[type].charCodeAt(0)
  if (linkname) block.write(linkname, AT.linkname)
  if (prefix) block.write(prefix, AT.prefix)
  let checksum = 0
  for (let at = 0; at < BLOCK; at++) checksum += block[at]!
  block.write(`${toOctal(checksum, 6)}\0`, AT.checksum)
  return block
}

/** A record of an extended header begins with its length, which includes the digits of that length. */
function encodeRecord(key: string, value: string): string {
  const record = ` ${key}=${value}\n`
  const bytes = Buffer.byteLength(record)
  return `${bytes + String(bytes + String(bytes).length).length}${record}`
}

/** Returns everything that precedes the contents of an entry. @param header its name is a relative path */
export function encodeHeader(header: TarHeader): Uint8Array {
  const { name, linkname = '' } = header
  const isPlain = Buffer.byteLength(name) === name.length && Buffer.byteLength(linkname) <= NAME_BYTES
  if (isPlain && name.length <= NAME_BYTES) return encodeBlock(header)
  const slash = name.indexOf('/', name.length - NAME_BYTES - 1)
  if (isPlain && slash > 0 && slash <= PREFIX_BYTES)
    return encodeBlock({ ...header, name: name.slice(slash + 1) }, name.slice(0, slash))
  const records = Buffer.from(encodeRecord('path', name) + (linkname && encodeRecord('linkpath', linkname)))
  const placeholder = { ...header, name: EXTENDED, linkname: linkname && EXTENDED }
  const extension = encodeBlock({ ...placeholder, type: 'extension', size: records.length })
  return Buffer.concat([extension, records, paddingFor(records.length), encodeBlock(placeholder)])
}
