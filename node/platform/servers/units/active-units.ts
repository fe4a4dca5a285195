/** Finds a managed unit that may be serving although its peer is down (SPEC X35). What cannot be read counts as running. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { errorCode, errorMessage, unlessMissing } from '../../../../src/error-codes.ts'
import { obstacle } from '../../../base/os/system-errors.ts'
import { LOCAL_SYSTEM, type QueriedSystem } from '../../../base/os/system-query.ts'
import { GRANTS_FILE, parseEntries } from '../root-agent/grants.ts'
import { isEmpty, type UnitActivity } from './unit-state.ts'

/** Returns why a unit counts as running, or undefined if every managed unit is known to have no process. */
export function describeActiveUnit(system = LOCAL_SYSTEM): string | undefined {
  let grants: object
  try {
    grants = parseEntries(unlessMissing(() => readFileSync(join(system.root, GRANTS_FILE), 'utf8'), '{}'))
  } catch (error) {
    const isUnreadable = errorCode(error) !== undefined
    const cause = isUnreadable ? `${GRANTS_FILE} cannot be read: ${obstacle(error)}` : errorMessage(error)
    return `a managed unit may be running (${cause})`
  }
  for (const unit of Object.keys(grants)) {
    try {
      if (!isEmpty(readActivity(system, unit))) return `${unit} is running`
    } catch (error) {
      return `${unit} may be running (${errorMessage(error)})`
    }
  }
  return undefined
}

/** @throws Error if systemd does not tell */
function readActivity(system: QueriedSystem, unit: string): UnitActivity {
  const properties = '--property=ActiveState,SubState,ControlGroup,TasksCurrent'
  const { output, failure } = system.query(['systemctl', 'show', properties, '--', unit])
  const read = (name: string): string | undefined => new RegExp(`^${name}=(.*)$`, 'm').exec(output)?.[1]
  const state = read('ActiveState')
  if (failure !== undefined || state === undefined) throw new Error(failure ?? 'systemctl did not report its state')
  return {
    ActiveState: state,
    SubState: read('SubState') ?? '',
    ControlGroup: read('ControlGroup'),
    TasksCurrent: read('TasksCurrent')
  }
}
