/** Builds objects from programs in the same way as `pack`. */
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { buildModules } from '../../../../node/authoring/pack/modules/build.ts'
import type { LinkPlan } from '../../../../node/peer/process-protocol/host.ts'
import { defineUpgrade, type ObjectCommand } from '../../../../src/index.ts'
import type { Place } from '../../peer/processes/fixture.ts'

export const SOURCE = join(import.meta.dirname, '../../../fixtures/program')
export const METHODS: Record<string, 'observer' | 'mutator'> = {
  get: 'observer',
  environment: 'observer',
  id: 'observer',
  odd: 'observer',
  latin: 'observer',
  refuse: 'observer',
  fail: 'observer',
  die: 'observer',
  set: 'mutator',
  ask: 'mutator'
}

/** Builds the link for a class that runs this program, with its bundle in `place`. */
export async function linkOf(place: Place, object: ObjectCommand): Promise<LinkPlan> {
  const { classes, programs } = defineUpgrade({ version: 1, description: '', classes: { Value: { object } } })
  const bundle = join(place.directory, 'bundle')
  await mkdir(bundle)
  for (const [path, bytes] of await buildModules(SOURCE, [classes[0]!.object], 'copied', programs))
    await writeFile(join(bundle, path), bytes)
  const plain = Object.fromEntries(Object.entries(METHODS).map(([name, kind]) => [name, { kind }]))
  const methods = object.http === true ? { ...plain, http: { kind: 'mutator' as const, concurrent: true } } : plain
  const module = join(bundle, classes[0]!.object)
  return {
    version: 1,
    className: 'Value',
    role: 'current',
    module,
    interface: { methods, calls: object.calls ?? {} },
    intercepts: []
  }
}
