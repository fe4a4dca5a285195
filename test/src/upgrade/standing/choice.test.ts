import assert from 'node:assert/strict'
import { chooseVersion } from '../../../../src/upgrade/standing/choice.ts'
import { observe, type Version } from './world.ts'

/** Version 1 is current, and version 2 is on trial. */
function chooseAsNewHost(outOfReach: number, isSecondDue: boolean) {
  const release = (number: number) =>
    ({ number, origin: number, gate: 'none', run: 'none', left: null, served: true, cleared: number === 1 }) as Version
  const service = observe({ sharesDatabase: false, others: 0, versions: [release(1), release(2)], hosts: [] })
  return chooseVersion(service, {
    held: 0,
    stepTo: () => undefined,
    isBarred: () => false,
    isPermitted: () => true,
    isForOtherHosts: () => false,
    hasCode: () => false,
    isCodeOutOfReach: (version) => version === outOfReach,
    delayOf: (version) => (version === 1 || isSecondDue ? 0 : Infinity)
  }).version
}

describe('the choice of a new host', () => {
  it('L47: it takes the current release while no peer offers the code of the newest one', () => {
    assert.equal(chooseAsNewHost(0, true), 2)
    assert.equal(chooseAsNewHost(2, true), 1)
  })

  it('L47: it keeps searching for the code of the current release, so that the status reports the loss', () => {
    assert.equal(chooseAsNewHost(1, false), 1)
  })
})
