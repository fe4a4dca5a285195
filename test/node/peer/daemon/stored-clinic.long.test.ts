/**
 * SPEC J3, D7: the kept states, the endless pause and what a host has learned about its data keep their meaning, when an earlier
 * release has stored them. The tests continue each other.
 */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { createPeer, observer } from '../../../../node/index.ts'
import { untilLasting } from '../../../harness/fleet.ts'
import { FrozenRelease, PROGRAMS, releasesSince } from '../../../harness/frozen-release.ts'
import { CLINIC_VERSIONS, Clinic } from '../../../rigs/release-fixtures/clinic.ts'

const { firstChart, pager } = CLINIC_VERSIONS

for (const name of releasesSince('0.12.0-a3e1ee82'))
  describe(`the clinic that release ${name} stored (SPEC J3, D7; real peers)`, function () {
    this.timeout(600_000)
    this.bail(true)
    let release: FrozenRelease
    let clinic: Clinic

    before(async () => {
      release = new FrozenRelease(name, ['clinic'])
      clinic = new Clinic({ ...release.present, directory: release.file('clinic') }, join(PROGRAMS, 'clinic'))
      await clinic.start()
      await clinic.untilEdition('Chart', 'second', 'a')
    })
    after(async () => {
      await clinic?.close()
      release?.remove()
    })

    it('the services have their data and their /var/tmp, and the pause still applies', async () => {
      assert.equal(await clinic.ask('a', 'Chart', 'visits'), 'first\nsecond')
      assert.equal(await clinic.ask('a', 'Chart', 'draft'), 'first')
      assert.deepEqual((await clinic.run('call', 'Queue', 'list', '--at', '1')).result, ['ann'])
      const stored = JSON.parse(readFileSync(release.file('clinic/answers.json'), 'utf8')).status
      assert.equal(stored.pauses.length, 1)
      assert.deepEqual((await clinic.status('a')).pauses, stored.pauses)
    })

    it('L22, Y38: the host reports both kept states', async () => {
      const hasKind = ({ fleetProblems }: any, kind: string): boolean =>
        fleetProblems.some((problem: any) => problem.kind === kind)
      await clinic.untilStatus('a', 'both are reported', (now) => hasKind(now, 'kept') && hasKind(now, 'unsaved'))
    })

    it('U30: undo reverts the migration, and keeps the later rows of an old table', async () => {
      assert.equal((await clinic.run('undo', 'Chart', '--append', '--sign', 'me')).target, firstChart)
      await clinic.untilEdition('Chart', 'first', 'a')
      assert.equal(await clinic.ask('a', 'Chart', 'visits'), 'first\nsecond')
      assert.equal(await clinic.ask('a', 'Chart', 'recipes'), undefined)
    })

    it('L55: what a start changes by itself does not halt the next release', async () => {
      await clinic.ask('a', 'Chart', 'seats', 'taken')
      await clinic.ship('Chart', 'third', ['a'])
      assert.equal(await clinic.ask('a', 'Chart', 'visits'), 'first\nsecond')
    })

    it('V22: a program that provides the function installs the class that needs it', async () => {
      const { peers } = await clinic.status('a')
      const peer = await createPeer({
        data: release.file('clinic/embedded'),
        root: release.file('clinic/root.json'),
        bootstrap: peers[0].addresses,
        listen: ['/ip4/127.0.0.1/tcp/0'],
        classes: ['Pager'],
        sandbox: 'none',
        provide: { ring: observer((patient: string) => `ringing for ${patient}`) }
      })
      try {
        await untilLasting('Pager serves', async () => peer.status().objects['Pager']?.serving === true)
        const call = { class: 'Pager', version: pager, method: 'page', args: ['ann'], to: { peer: peer.id } }
        assert.equal(await peer.call(call), 'ringing for ann')
      } finally {
        await peer.close()
      }
    })
  })
