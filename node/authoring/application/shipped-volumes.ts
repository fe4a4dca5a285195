/** Compares the volumes of a service file with the files of its release (SPEC Y60). */
import { Refusal } from '../../../src/errors.ts'
import { formatSome } from '../../../src/format.ts'
import { isPlaceholder } from '../../../src/upgrade/application/volumes.ts'
import { listParents, type Selection } from './file-selection.ts'
import type { ServiceFile } from './service-file.ts'

/** @throws Refusal if the path of a volume leads through a shipped file or symlink */
export function checkVolumeParents({ settings: { volumes = {} }, placeOf }: ServiceFile, { files }: Selection): void {
  const parents = new Set(Object.keys(volumes).flatMap(listParents))
  const obstacle = files.find(({ path, type }) => type !== 'directory' && parents.has(path))
  if (obstacle === undefined) return
  throw new Refusal(
    'Usage',
    `${placeOf('volumes')}: volumes: ${obstacle.path} is a ${obstacle.type}, so no volume can be below it`,
    {
      fix: 'write a path that leads only through directories'
    }
  )
}

export function describeVolumes({ settings: { volumes } }: ServiceFile, selection: Selection): string[] {
  if (volumes === undefined) return []
  const directories = [...new Set(Object.values(volumes))].join(', ')
  const notes = [
    `the files in ${directories} are outside of the peers' care: no peer backs them up, rehearses on them or rolls them back`
  ]
  const hidden = [...selection.listing.committed.keys()]
    .filter((path) => selection.isInVolume(path) && !Object.hasOwn(volumes, path))
    .filter((path) => !isPlaceholder(path) && !selection.isExcluded(path))
  if (hidden.length > 0)
    notes.push(
      `not shipped, because a volume takes their place: ${formatSome(hidden)}. Copy them to the volume if the service needs them, and list them in "exclude"`
    )
  return notes
}
