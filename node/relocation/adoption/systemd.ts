/**
 * The commands that `--unit NAME` stands for (SPEC Z9), from what systemd knows of the unit at that moment: drop-ins, aliases and the
 * units that start it are taken into account.
 *
 * The unit is kept from starting by a drop-in with a condition that never holds. Unlike `systemctl disable` this removes no links,
 * also covers units that others want, and unlike a mask in /run it outlives the next boot.
 */
import { Refusal } from '../../../src/errors.ts'
import { showUnit } from '../../os/systemd-unit.ts'
import type { Commands } from './old-service.ts'

/** The last one by name, so that no other resets its condition. */
const DROP_IN = 'zz-upstart-adopted.conf'
/** There is always a root directory. */
const SETTINGS = ['[Unit]', '# upstart adopt: a peer has the data of this service.', 'ConditionPathExists=!/']

/** Properties of a unit, as `systemctl show` prints them. */
export interface Unit {
  Id: string
  LoadState: string
  ActiveState: string
  UnitFileState: string
  Transient: string
  /** Sockets, paths and timers that start it. */
  TriggeredBy: string
  /** Units that end with it. */
  BoundBy: string
}

const PROPERTIES = [
  ...(['Id', 'LoadState', 'ActiveState', 'UnitFileState', 'Transient'] as const),
  ...(['TriggeredBy', 'BoundBy'] as const)
] satisfies (keyof Unit)[]

export interface UnitPlan {
  /** Its name in systemd, where an alias was given. */
  unit: string
  commands: Commands
  notes: string[]
}

/** @throws Refusal if the unit could not be started again */
export async function planUnit(name: string): Promise<UnitPlan> {
  if (!/^[\w@.:\\-]+$/.test(name))
    throw new Refusal('Usage', `--unit ${name}: write the name of a systemd unit, like notes.service`)
  const unit = await readUnit(name)
  const obstacle = obstacleTo(unit)
  if (obstacle !== undefined) throw new Refusal('Usage', `--unit ${name}: ${obstacle}`)
  const triggers = await Promise.all(namesIn(unit.TriggeredBy).map(readUnit))
  return planOf(unit, triggers)
}

async function readUnit(name: string): Promise<Unit> {
  const shown = await showUnit(name, PROPERTIES)
  // systemd leaves out what it does not know.
  return Object.fromEntries(PROPERTIES.map((property) => [property, shown[property] ?? ''])) as Record<
    keyof Unit,
    string
  >
}

const namesIn = (list: string): string[] => list.split(' ').filter((name) => name !== '')

function obstacleTo({ LoadState, UnitFileState, Transient }: Unit): string | undefined {
  if (LoadState === 'masked' || UnitFileState.startsWith('masked')) return 'it is masked; run "systemctl unmask" first'
  if (LoadState !== 'loaded') return `systemd cannot load it (${LoadState}); see "systemctl status"`
  // The unit is gone once it has stopped.
  if (Transient === 'yes') return 'it was made by systemd-run and could not be started again; write a unit file for it'
  return undefined
}

export function planOf(unit: Unit, triggers: readonly Unit[]): UnitPlan {
  const all = [unit, ...triggers]
  const names = (units: readonly Unit[]): string => units.map(({ Id }) => `'${Id}'`).join(' ')
  const active = all.filter(({ ActiveState }) => /^(active|activating|reloading)$/.test(ActiveState))
  // Nothing is, where an earlier run of the command has stopped them.
  const started = active.length > 0 ? active : all.filter((one) => one === unit || one.UnitFileState === 'enabled')
  const files = all.map(({ Id }) => ({ directory: `/etc/systemd/system/${Id}.d`, Id }))
  const write = files.map(
    ({ directory }) =>
      `mkdir -p '${directory}' && printf '%s\\n' ${SETTINGS.map((line) => `'${line}'`).join(' ')} > '${directory}/${DROP_IN}'`
  )
  const remove = files.map(
    ({ directory }) => `rm -f '${directory}/${DROP_IN}' && { rmdir '${directory}' 2> /dev/null || true; }`
  )
  // Says whether systemd has read it: another manager may own the directory.
  const check = files.map(({ Id }) => `systemctl show --property=DropInPaths '${Id}' | grep -qF ${DROP_IN}`)
  const bound = namesIn(unit.BoundBy)
  return {
    unit: unit.Id,
    commands: {
      disable: [...write, 'systemctl daemon-reload', ...check].join(' && '),
      // Units that require it would stop with it, and the peer serves them from now on.
      stop: `systemctl --job-mode=ignore-dependencies stop ${names([...triggers, unit])}`,
      enable: [...remove, 'systemctl daemon-reload'].join(' && '),
      start: `systemctl start ${names(started.toReversed())}`
    },
    notes:
      bound.length === 0 ? [] : [`${bound.join(', ')} will end with it (BindsTo=); start them when the peer serves`]
  }
}
