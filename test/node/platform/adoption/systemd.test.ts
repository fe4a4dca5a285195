/** The commands that `--unit` expands to. `scripts/hosts --on services` runs them on a host with systemd. */
import assert from 'node:assert/strict'
import { buildUnitPlan, type Unit } from '../../../../node/platform/adoption/systemd.ts'

const unit = (Id: string, more: Partial<Unit> = {}): Unit => ({
  ...{ Id, LoadState: 'loaded', ActiveState: 'active', UnitFileState: 'enabled', Transient: 'no' },
  ...{ TriggeredBy: '', BoundBy: '' },
  ...more
})

describe('the commands for a systemd unit', () => {
  const service = unit('notes.service', { ActiveState: 'inactive', UnitFileState: 'static' })
  const socket = unit('notes.socket')

  it('the service and its socket are blocked from starting, and stop together', () => {
    const { commands } = buildUnitPlan(service, [socket])
    for (const name of ['notes.service', 'notes.socket'])
      assert.match(commands.disable, new RegExp(`'ConditionPathExists=!/' > '/etc/systemd/system/${name}\\.d/`))
    assert.match(commands.stop, /stop 'notes\.socket' 'notes\.service'$/)
  })

  it('units that were active are started again', () => {
    assert.equal(buildUnitPlan(service, [socket]).commands.start, "systemctl start 'notes.socket'")
    assert.equal(
      buildUnitPlan(unit('notes.service'), [socket]).commands.start,
      "systemctl start 'notes.socket' 'notes.service'"
    )
  })

  it('no link of the unit is removed', () => {
    const { disable, enable } = buildUnitPlan(service, [socket]).commands
    assert.doesNotMatch(`${disable} ${enable}`, /systemctl (disable|enable|mask)/)
  })

  it('units that stop with the service are reported', () => {
    assert.match(buildUnitPlan(unit('a.service', { BoundBy: 'b.service' }), []).notes[0]!, /^b\.service .*BindsTo=/)
  })
})
