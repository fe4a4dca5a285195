/**
 * The migration from version 1 to version 2. It streams the log file of a KV, including the remembered calls, into
 * the store of a KV2, and then adds the state of the future adapter. It reads each line once and holds one frame in memory. It
 * never modifies its inputs, so it can be interrupted at any point and run again from the start.
 */
import { existsSync } from 'node:fs'
import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import type { LinkState, TransformContext } from 'upstart-peer'
import { FILE_NAME, type Line } from '../v1/file-cells.ts'
import { readFrames } from '../v1/log-file.ts'
import { cellOfFlat } from './cells.ts'
import { StoreCells } from './store-cells.ts'

export default async function transform(context: TransformContext): Promise<void> {
  const path = join(context.old.directory, FILE_NAME)
  if (existsSync(path)) await copyFlat(path, context)
  if (context.future) copyNamed(context.future, context.new)
  // If no future adapter ran, this peer has no data for the other namespaces, and copies it from the group.
  context.progress(1)
}

async function copyFlat(path: string, context: TransformContext): Promise<void> {
  const { size } = await stat(path)
  const cells = new StoreCells(context.new.state, 'flat')
  for await (const { records, end } of readFrames(path)) {
    for (const line of records as Line[]) {
      // Later lines supersede earlier lines, as they do when the version 1 object starts.
      if ('cell' in line) cells.put(cellOfFlat(line.cell), line.row)
      else if ('reserved' in line) cells.reserve(line.reserved)
      else cells.join()
    }
    context.progress(end / size)
  }
}

function copyNamed(future: LinkState, to: LinkState): void {
  for (const [key, value] of future.state.entries({ prefix: 'named/' })) to.state.put(key, value)
}
