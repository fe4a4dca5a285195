/** Keeps the end of a command's output, and masks it before it is shortened any further. */
import { stripVTControlCharacters } from 'node:util'
import type { Mask } from '../../../../peer/processes/secret-mask.ts'

const KEPT_BYTES = 32 * 1024

export class OutputTail {
  #bytes: Buffer = Buffer.alloc(0)
  #isCut = false

  add(bytes: Uint8Array): void {
    const all = Buffer.concat([this.#bytes, bytes])
    this.#isCut ||= all.length > KEPT_BYTES
    this.#bytes = all.subarray(-KEPT_BYTES)
  }

  /** Returns the lines that are not blank. The mask finds the rest of a secret after an ellipsis. */
  listLines(mask: Mask): string[] {
    const text = stripVTControlCharacters(`${this.#isCut ? '…' : ''}${this.#bytes}`)
    const lines = text.split(/[\r\n]+/).map((line) =>
      mask(line)
        .replace(/\p{Cc}/gu, ' ')
        .trimEnd()
    )
    return lines.filter((line) => line !== '')
  }
}

/** Returns as many of the last lines as fit, or the beginning of the last one. */
export function joinLast(lines: readonly string[], maxLines: number, maxBytes: number): string {
  const fits = (text: string): boolean => Buffer.byteLength(JSON.stringify(text)) <= maxBytes
  const endings = lines.slice(-maxLines).map((_, at, last) => last.slice(at).join('\n'))
  if (endings.length === 0) return ''
  const found = endings.find(fits)
  if (found !== undefined) return found
  const characters = [...lines.at(-1)!].slice(0, maxBytes)
  while (!fits(`${characters.join('')}…`)) characters.pop()
  return `${characters.join('')}…`
}
