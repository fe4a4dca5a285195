/**
 * The migration from s3rver 2 to s3rver 3. Version 2 stores the content and metadata of each object in a separate directory.
 * Version 3 stores them in sibling files whose names start with the object's name.
 */
import { cpSync, existsSync, globSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { TransformContext } from 'upstart-peer'

const CONTENT = '.dummys3_content'

interface OldMetadata {
  customMetaData: [name: string, value: string][]
  [header: string]: unknown
}

/** Converts a name such as 'contentType' to 'content-type'. */
const headerOf = (name: string): string => name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)

function metadataOf({ customMetaData, ...headers }: OldMetadata): Record<string, unknown> {
  const standard = Object.entries(headers).map(([name, value]) => [headerOf(name), value])
  return Object.fromEntries([...standard, ...customMetaData.map(([name, value]) => [`x-amz-meta-${name}`, value])])
}

export default function transform({ old, new: next, progress }: TransformContext): void {
  const from = join(old.directory, 'data')
  const to = join(next.directory, 'data')
  mkdirSync(to, { recursive: true })
  // A bucket may be empty.
  for (const bucket of readdirSync(from)) mkdirSync(join(to, bucket), { recursive: true })
  const contents = globSync(`**/${CONTENT}`, { cwd: from })
  for (const [at, content] of contents.entries()) {
    const key = dirname(content)
    mkdirSync(dirname(join(to, key)), { recursive: true })
    // The file's modification time is also the object's modification time.
    cpSync(join(from, content), join(to, `${key}._S3rver_object`), { preserveTimestamps: true })
    const sum = join(from, `${content}.md5`)
    if (existsSync(sum)) cpSync(sum, join(to, `${key}._S3rver_object.md5`))
    const metadata = JSON.parse(readFileSync(join(from, key, '.dummys3_metadata'), 'utf8'))
    writeFileSync(join(to, `${key}._S3rver_metadata.json`), JSON.stringify(metadataOf(metadata)))
    progress((at + 1) / contents.length)
  }
}
