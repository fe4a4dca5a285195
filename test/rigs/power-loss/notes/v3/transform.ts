import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { TransformContext } from '../../../../../src/index.ts'

export default function copy({ old, new: next }: TransformContext): void {
  for (const [key, value] of old.state.entries()) next.state.put(key, value)
  for (const name of readdirSync(old.directory))
    writeFileSync(join(next.directory, name), readFileSync(join(old.directory, name)))
}
