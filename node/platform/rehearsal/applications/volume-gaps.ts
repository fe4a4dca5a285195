/** Says what a rehearsal cannot check, because the versions get disposable directories in place of their volumes (SPEC Y60). */
import type { Volumes } from '../../../../src/upgrade/application/volumes.ts'
import type { VersionPlan } from '../../../peer/attempts/version-plan.ts'
import { readDescription } from '../../../peer/bundles/description-file.ts'
import type { RehearsalPlan } from '../plan.ts'
import type { Gap } from '../report.ts'
import { currentOf } from '../stage.ts'

export const readVolumes = (version: VersionPlan): Volumes => readDescription(currentOf(version).module!)?.volumes ?? {}

export function listVolumeGaps({ old, next }: Pick<RehearsalPlan, 'old' | 'next'>): Gap[] {
  const paths = Object.keys({ ...readVolumes(old), ...readVolumes(next) })
  if (paths.length === 0) return []
  const element = `files in ${paths.join(', ')} and the responses that need them`
  return [{ kind: 'data', name: '', element, cause: 'scope', reason: 'a rehearsal gets an empty volume' }]
}
