/** Reports a volume that cannot be used as a problem of each service that has it (SPEC Y61). */
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import { withFix } from '../../../../src/remedy.ts'
import { toWritePermission } from '../../../../src/upgrade/application/volumes.ts'
import type { Problem } from '../../../peer/config/setting-problems.ts'
import type { Monitors } from '../../../peer/daemon/monitors.ts'
import type { Resources } from '../../../peer/daemon/resources.ts'
import type { RunningCore } from '../../../peer/daemon/running-core.ts'
import type { FaultyVolume, HostVolumes } from '../../../peer/processes/volumes/host-volumes.ts'
import { remedyForPinned } from '../../../peer/status/applications/unusable-volumes.ts'

function toProblem({ directory, object, reason, cause, fix }: FaultyVolume, host = 'HOST'): Problem {
  const advice = reason === 'pinned' ? withFix(remedyForPinned(directory, [host])) : { fix }
  const said = { cause: `it ${cause}`, ...advice }
  if (object === undefined) return { source: 'allow', value: toWritePermission(directory), grade: 'poor', ...said }
  return { source: `${object}'s volume`, value: directory, grade: 'bad', ...said }
}

function listVolumeProblems(core: PeerQueries, volumes: HostVolumes): Problem[] {
  const isWanted = (object: string, version: number): boolean => {
    const state = core.objects.get(object)?.state
    if (state === undefined) return false
    return state.current?.version === version || ('target' in state.phase && state.phase.target === version)
  }
  return volumes.listFaults(isWanted).map((one) => {
    const { directory: path, object, reason } = one
    return {
      ...toProblem(one, core.annexOf(core.id).name),
      fault: { kind: 'volume', fields: { path, reason, ...(object && { object }) } }
    }
  })
}

export function watchVolumes({ core, volumes, settings, annex, post }: Resources & RunningCore & Monitors): void {
  settings.add(() => listVolumeProblems(core, volumes))
  volumes.onRecovered = (objects) => {
    for (const object of objects) {
      const hosted = core.objects.get(object)
      // This ends the delay before the next start. A refused start is no crash, so crashes have another cause and must still count.
      if (hosted?.service === 'failing' && !hosted.isUnstable) post({ type: 'repaired', object })
    }
    if (core.annexOf(core.id).faults !== undefined) annex.publishChanges()
  }
}
