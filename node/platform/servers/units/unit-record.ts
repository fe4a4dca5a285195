/**
 * The peer's durable record of what it has done to a unit (SPEC X34). A stopped unit looks the same whether the peer or an
 * administrator has stopped it, and only this record tells the two cases apart after a crash.
 */
import { existsSync, readFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { z } from 'zod'
import { hasCode } from '../../../../src/error-codes.ts'
import { tryParseJson } from '../../../../src/text-decoding.ts'
import { writeAtomically } from '../../../base/files/whole-file.ts'
import { filesOf } from '../../../base/sqlite/object-state.ts'

const recordSchema = z.looseObject({
  /** The last version whose installation was completed, or 0 if there is none. */
  version: z.int().min(0),
  /** The packages of that version, which a rollback from the next version needs. */
  packages: z.record(z.string(), z.string()),
  /** It is set before the peer stops the unit, and cleared after the peer has started the unit again. */
  isStoppedByPeer: z.boolean(),
  /** The host that the record is about. A backup takes the record to another host, where it says nothing. */
  machine: z.string().optional()
})
export type UnitRecord = z.infer<typeof recordSchema>

const pathOf = (attemptDirectory: string): string => join(filesOf(attemptDirectory, 'object'), 'unit.json')

const MACHINE_ID = '/etc/machine-id'
const readMachine = (): string => (existsSync(MACHINE_ID) ? readFileSync(MACHINE_ID, 'utf8').trim() : '')

/** Returns undefined if the peer has not taken over the unit on this host yet. */
export async function readRecord(attemptDirectory: string): Promise<UnitRecord | undefined> {
  const path = pathOf(attemptDirectory)
  const text = await readFile(path, 'utf8').catch((error: unknown) => {
    if (!hasCode(error, 'ENOENT')) throw error
  })
  if (text === undefined) return undefined
  const parsed = recordSchema.safeParse(tryParseJson(text))
  if (!parsed.success) throw new Error(`${path} is damaged; delete it, and the peer takes over the unit as it is`)
  return (parsed.data.machine ?? readMachine()) === readMachine() ? parsed.data : undefined
}

export function writeRecord(attemptDirectory: string, record: UnitRecord): void {
  writeAtomically(pathOf(attemptDirectory), `${JSON.stringify({ ...record, machine: readMachine() })}\n`)
}
