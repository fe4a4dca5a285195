/** The directory in which the tester tells the members of the toy server about their cluster. Their sandboxes let them only read it. */
import { readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ClusterQuirks, WrongHook } from '../../../../sim/toy/quirks.ts'
import type { ToyProcess } from '../../../../sim/toy/rules.ts'
import type { Observation } from '../../../../sim/toy/stop-judge.ts'
import type { Code } from '../episode.ts'

export interface ToyMember {
  name: string
  peer: string
  port: number
  isListed: boolean
  wrongHooks: WrongHook[]
  process?: ToyProcess | undefined
  /** The build of its newest process, and whether that process has received a stop signal. */
  last?: { build: number; isClean: boolean }
}

export interface ToySettings {
  quirks: ClusterQuirks
  /** The first member that is listed is the primary. */
  members: ToyMember[]
  hasStoppedEntirely: boolean
  /** The loopback port to which processes send their sightings, one per line, once the tester has greeted them. */
  journalPort: number
}

/** An entry of the journal. The tester adds `process`, which numbers the senders, and whether the cluster lists the sender. */
export type Sighting = Observation & {
  process?: number
  isListed?: boolean
  note?: string
  start?: { build: number; state: ToyProcess }
}

/** @param ofHost the hooks that a change on the member's host has broken */
export const listWrongHooks = ({ wrongHook, isCorrected }: Code, ofHost: readonly WrongHook[]): WrongHook[] => [
  ...(wrongHook ? [wrongHook] : []),
  ...(isCorrected ? [] : ofHost)
]

export class ToyFiles {
  readonly directory: string

  constructor(directory: string) {
    this.directory = directory
  }

  write(name: string, value: unknown): void {
    const draft = join(this.directory, 'draft')
    writeFileSync(draft, `${JSON.stringify(value)}\n`)
    renameSync(draft, join(this.directory, name))
  }

  read<Value>(name: string): Value {
    return JSON.parse(readFileSync(join(this.directory, name), 'utf8'))
  }
}
