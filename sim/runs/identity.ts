/**
 * Identifies what a run was made from, so that `merge` pools only the runs of one experiment. The hashes depend on contents
 * and not on paths, because the shards of a study may run on different machines.
 */
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { findPackageJSON } from 'node:module'
import { z } from 'zod'
import type { Loaded } from '../scenario-file/files.ts'
import { hashOf } from '../scenario-file/input-files.ts'

/** A request for more runs than this is assumed to be a typo. */
export const MAX_RUNS = 1_000_000

export const inputsSchema = z.object({
  /** The release of upstart-peer. */
  release: z.string(),
  /** The hash of the scenario as it is written, without the options. */
  scenario: z.string(),
  /** The hash of each file that the scenario refers to, by name. */
  files: z.record(z.string(), z.string()),
  /** The hash of the scenario with its files, the options and the swept values. All seeds of a variant share it. */
  settings: z.string()
})
export type Inputs = z.infer<typeof inputsSchema>

/** A study consists of all runs that one command line asks for, across its shards. */
export const studySchema = z.object({
  id: z.string(),
  /** The arguments with which another shard can be run. */
  args: z.array(z.string()),
  shards: z.int().min(1),
  /** The number of the first task of a Slurm array, if its tasks can be submitted again. */
  firstTask: z.int().min(0).optional()
})
export type Study = z.infer<typeof studySchema>

export const release: string = JSON.parse(readFileSync(findPackageJSON(import.meta.url)!, 'utf8')).version

export const RANDOM_INPUTS: Inputs = { release, scenario: 'faults', files: {}, settings: 'faults' }

export function identifyInputs({ written, document, enclosed, hashes }: Loaded): Inputs {
  // The description changes no result, and `merge` treats different numbers of peers as a sweep.
  const scenario = hashOf({ ...written, description: undefined, peers: undefined })
  const withoutPaths = JSON.stringify({ ...document, description: undefined }, (_, value: unknown) =>
    typeof value === 'string' ? (hashes.get(value) ?? value) : value
  )
  const settings = hashOf([withoutPaths, [...hashes.values()], Object.values(enclosed.code ?? {})])
  return { release, scenario, files: Object.fromEntries(hashes), settings }
}

/** @param tasks the tasks of all shards; `peers` is the size of a random scenario */
export function identifyStudy(
  tasks: readonly { variant: object; seed: number; inputs?: Inputs; peers?: number }[]
): string {
  const digest = createHash('sha256').update(release)
  for (const { variant, seed, inputs, peers } of tasks)
    digest.update(JSON.stringify([variant, seed, inputs?.scenario, inputs?.settings, peers]))
  return digest.digest('hex').slice(0, 16)
}
