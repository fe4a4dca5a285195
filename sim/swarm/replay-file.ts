/** Saves a failing scenario as a JSON file that can be replayed. The code of custom schedules is stored by name. */
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { z } from 'zod'
import { scheduleCodes } from '../random/custom-functions.ts'
import { type Scenario, scenario } from '../scenario.ts'
import { malformed, parseJson, readText } from '../scenario-file/input-files.ts'

export interface ReplayFile {
  /** The rule that the scenario broke at this commit. */
  rule: string
  commit: string
  scenario: Scenario
}

/** Validates only the basic fields. The other fields are trusted, because the swarm generated them. */
const fileSchema = z.object({
  format: z.literal(1),
  rule: z.string().max(8),
  commit: z.string().max(64),
  scenario: z.looseObject({
    seed: z.int().min(0),
    peers: z.int().min(1).max(100_000),
    actions: z.array(z.looseObject({ atMs: z.number(), what: z.string() })).max(1000),
    faults: z.array(z.looseObject({ atMs: z.number(), what: z.string() })).max(100_000)
  })
})

export function formatReplay({ rule, commit, scenario }: ReplayFile): string {
  const plain = (_: string, value: unknown): unknown => {
    if (value === Number.POSITIVE_INFINITY) return 'Infinity'
    return Object.entries(scheduleCodes).find(([, code]) => code === value)?.[0] ?? value
  }
  return `${JSON.stringify({ format: 1, rule, commit, scenario }, plain, 1)}\n`
}

const FIX = 'specify a file created by scripts/swarm'

/** @throws Refusal Malformed */
export function parseReplay(file: string, text: string): ReplayFile {
  const revive = (key: string, value: unknown): unknown => {
    if (value === 'Infinity') return Number.POSITIVE_INFINITY
    if (key !== 'code') return value
    const code = scheduleCodes[value as string]
    if (code === undefined) throw malformed(file, `there is no schedule code "${value}"`)
    return code
  }
  const parsed = fileSchema.safeParse(parseJson(file, text, FIX, revive))
  if (!parsed.success) {
    const [issue] = parsed.error.issues
    throw malformed(file, `${issue!.path.join('.')}: ${issue!.message}`, FIX)
  }
  const { rule, commit } = parsed.data
  return { rule, commit, scenario: scenario(parsed.data.scenario as unknown as Scenario) }
}

/** @throws Refusal Usage if the file cannot be read, or Malformed */
export const readReplay = async (file: string): Promise<ReplayFile> => parseReplay(file, await readText(file, FIX))

/** Writes a replay file, named after the seed, and returns its path. */
export async function writeReplay(directory: string, replay: ReplayFile): Promise<string> {
  await mkdir(directory, { recursive: true })
  const file = join(directory, `seed-${replay.scenario.seed}.json`)
  await writeFile(file, formatReplay(replay))
  return file
}
