/**
 * Refuses sources that are not valid UTF-8. esbuild would read such a byte as a replacement character, so a string in a file that
 * was saved as Latin-1 would reach the fleet changed. Bytes in comments do no harm, and are accepted.
 */
import { isUtf8 } from 'node:buffer'
import { readFile } from 'node:fs/promises'
import { extname, resolve } from 'node:path'
import { type Loader, type Metafile, transform } from 'esbuild'
import { Refusal } from '../../../../src/errors.ts'
import { packageOf } from '../programs/file-trees.ts'

const LOADERS: Readonly<Record<string, Loader>> = { '.json': 'json', '.txt': 'text', '.tsx': 'tsx', '.jsx': 'jsx' }

/** Checks the author's files among the inputs of a build. Packages are left as they are, because Node reads them in the same way. */
export async function checkEncoding(directory: string, inputs: Metafile['inputs']): Promise<void> {
  for (const input of Object.keys(inputs)) {
    // The name of a generated module begins with its namespace.
    if (/^[\w-]+:/.test(input) || packageOf(input) !== undefined) continue
    const bytes = await readFile(resolve(directory, input))
    const line = isUtf8(bytes) ? undefined : await findInvalidCode(bytes, LOADERS[extname(input)] ?? 'ts')
    if (line !== undefined)
      throw new Refusal('Malformed', `${input}: line ${line}: a character is not valid UTF-8`, {
        fix: 'save the file as UTF-8'
      })
  }
}

/** Returns the number of the first line whose invalid bytes are code. They are code if another character there changes the output. */
async function findInvalidCode(bytes: Buffer, loader: Loader): Promise<number | undefined> {
  const encoded = bytes
    .toString('latin1')
    .split('\n')
    .map((line) => Buffer.from(line, 'latin1'))
  const lines = encoded.map((line) => line.toString())
  const compile = async (texts: readonly string[]): Promise<string> =>
    (await transform(texts.join('\n'), { loader, minifyWhitespace: true, legalComments: 'none' })).code
  const plain = await compile(lines)
  for (const [index, line] of encoded.entries())
    if (!isUtf8(line) && (await compile(lines.with(index, lines[index]!.replaceAll('\u{fffd}', '\u{fffc}')))) !== plain)
      return index + 1
  return undefined
}
