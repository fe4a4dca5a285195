/**
 * Derives the stop, start, disable and enable commands for `--unit NAME` from the unit's current state in systemd.
 * Drop-ins, aliases and triggering units are taken into account.
 *
 * The unit is disabled with a drop-in whose condition is never true. Unlike `systemctl disable`, this removes no symlinks and
 * also works for units that other units want. Unlike a mask in /run, it survives a reboot.
 */
import { Refusal } from '../../../src/errors.ts'
import { showUnit } from '../../base/os/systemd-unit.ts'
import type { Commands } from './old-service.ts'

/** This name sorts last, so that no other drop-in can reset the condition. */
const DROP_IN = 'zz-upstart-adopted.conf'
/** The condition is never true, because the root directory always exists. */
const SETTINGS = ['[Unit]', '# upstart adopt: a peer has the data of this service.', 'ConditionPathExists=!/']

const PROPERTIES = ['Id', 'LoadState', 'ActiveState', 'UnitFileState', 'Transient', 'TriggeredBy', 'BoundBy'] as const

/**
 * Properties of a unit, as `systemctl show` prints them. `TriggeredBy` lists the socket, path and timer units that start this
 * unit. `BoundBy` lists the units that stop when this unit stops.
 */
export type Unit = Record<(typeof PROPERTIES)[number], string>

export interface UnitPlan {
  /** The real name of the unit, even if an alias was given. */
  unit: string
  commands: Commands
  notes: string[]
}

/** @throws Refusal if the unit could not be started again */
export async function planUnit(name: string): Promise<UnitPlan> {
  if (!/^[\w@.:\\-]+$/.test(name))
    throw new Refusal('Usage', `--unit ${name}: expected the name of a systemd unit, such as notes.service`)
  const unit = await readUnit(name)
  const obstacle = findObstacle(unit)
  if (obstacle !== undefined) throw new Refusal('Usage', `--unit ${name}: ${obstacle}`)
  const triggers = await Promise.all(namesIn(unit.TriggeredBy).map(readUnit))
  return buildUnitPlan(unit, triggers)
}

async function readUnit(name: string): Promise<Unit> {
  const shown = await showUnit(name, PROPERTIES)
  // systemd omits the properties that it does not know.
  return Object.fromEntries(PROPERTIES.map((property) => [property, shown[property] ?? ''])) as Unit
}

const namesIn = (list: string): string[] => list.split(' ').filter((name) => name !== '')

function findObstacle({ LoadState, UnitFileState, Transient }: Unit): string | undefined {
  if (LoadState === 'masked' || UnitFileState.startsWith('masked'))
    return 'the unit is masked; run "systemctl unmask" first'
  if (LoadState !== 'loaded') return `systemd cannot load the unit (${LoadState}); see "systemctl status"`
  // A transient unit disappears when it stops.
  if (Transient === 'yes')
    return 'systemd-run created this unit, so it cannot be restarted after it stops; write a unit file for the service'
  return undefined
}

export function buildUnitPlan(unit: Unit, triggers: readonly Unit[]): UnitPlan {
  const all = [unit, ...triggers]
  const names = (units: readonly Unit[]): string => units.map(({ Id }) => `'${Id}'`).join(' ')
  const active = all.filter(({ ActiveState }) => /^(active|activating|reloading)$/.test(ActiveState))
  // If no unit is active, an earlier run of the command must have stopped them. In that case use the service and its enabled
  // triggers.
  const started = active.length > 0 ? active : all.filter((one) => one === unit || one.UnitFileState === 'enabled')
  const directories = all.map(({ Id }) => `/etc/systemd/system/${Id}.d`)
  const write = directories.map(
    (directory) =>
      `mkdir -p '${directory}' && printf '%s\\n' ${SETTINGS.map((line) => `'${line}'`).join(' ')} > '${directory}/${DROP_IN}'`
  )
  const remove = directories.map(
    (directory) => `rm -f '${directory}/${DROP_IN}' && { rmdir '${directory}' 2> /dev/null || true; }`
  )
  // Verify that systemd has loaded the drop-in, because another tool may manage that directory.
  const check = all.map(({ Id }) => `systemctl show --property=DropInPaths '${Id}' | grep -qF ${DROP_IN}`)
  const bound = namesIn(unit.BoundBy)
  return {
    unit: unit.Id,
    commands: {
      disable: [...write, 'systemctl daemon-reload', ...check].join(' && '),
      // Ignore dependencies, so that units that require the service keep running. The peer serves them from now on.
      stop: `systemctl --job-mode=ignore-dependencies stop ${names([...triggers, unit])}`,
      enable: [...remove, 'systemctl daemon-reload'].join(' && '),
      start: `systemctl start ${names(started.toReversed())}`
    },
    notes:
      bound.length === 0
        ? []
        : [
            `${bound.join(', ')} will stop together with the service (BindsTo=); start them again once the peer is serving`
          ]
  }
}
