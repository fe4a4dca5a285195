/** Reports a volume that cannot be used as a problem of each service that has it (SPEC Y61). */
import type { Peer } from '../../../src/overlay/peer.ts'
import { toWritePermission } from '../../../src/upgrade/application/volumes.ts'
import type { Problem } from '../../config/setting-problems.ts'
import type { FaultyVolume, HostVolumes } from '../../host/volumes/host-volumes.ts'

function toProblem({ directory, object, cause, fix }: FaultyVolume): Problem {
  const said = { cause: `it ${cause}`, fix }
  if (object === undefined) return { source: 'allow', value: toWritePermission(directory), grade: 'poor', ...said }
  return { source: `${object}'s volume`, value: directory, grade: 'bad', ...said }
}

export function listVolumeProblems({ objects }: Pick<Peer, 'objects'>, volumes: HostVolumes): Problem[] {
  const isWanted = (object: string, version: number): boolean => {
    const state = objects.get(object)?.state
    if (state === undefined) return false
    return state.current?.version === version || ('target' in state.phase && state.phase.target === version)
  }
  return volumes.listFaults(isWanted).map((one) => {
    const { directory: path, object, reason } = one
    return { ...toProblem(one), fault: { kind: 'volume', fields: { path, reason, ...(object && { object }) } } }
  })
}
