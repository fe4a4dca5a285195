import assert from 'node:assert/strict'
import { Bootstrap, type BootstrapInit, Dials } from '../../../../node/peer/daemon/joining/joining.ts'

const OLD = '/dns4/old/tcp/1/p2p/moved'
const NEW = '/ip4/127.0.0.1/tcp/2/p2p/moved'

describe('the bootstrap address of a peer that has moved', () => {
  it('is not given as the cause of an outage, and is forgotten when the configuration changes', async () => {
    const dials = new Dials('self', () => undefined)
    const view = new Map([['moved', { addresses: [NEW] }]])
    const core = { id: 'self', view, annexOf: () => ({}), neighbours: { size: 0, isConnected: () => false } }
    const network = { connect: () => Promise.reject(new Error('no answer')) }
    const init = { core, network, dials, addresses: [OLD], source: 'bootstrap', now: () => 0 }
    const bootstrap = new Bootstrap(init as unknown as BootstrapInit)
    bootstrap.onDial('moved', [NEW], new Error('no answer'))
    await new Promise(setImmediate)
    assert.equal(dials.failure('moved')?.address, NEW)
    assert.equal(bootstrap.problems()[0]?.value, OLD)
    bootstrap.configure([NEW])
    assert.deepEqual(bootstrap.problems(), [])
  })
})

describe('the only bootstrap address, while its host reboots in a turn', () => {
  it('X21: is no problem until the turn is overdue', () => {
    const turn = { purpose: 'reboot', stage: 'working', since: 0 }
    const neighbours = { size: 0, isConnected: () => false }
    const core = { id: 'self', view: new Map(), annexOf: () => ({ turn }), neighbours }
    let now = 60_000
    const init = { core, dials: new Dials('self', () => undefined), addresses: [NEW], source: '', now: () => now }
    const bootstrap = new Bootstrap(init as unknown as BootstrapInit)
    bootstrap.onDial('moved', [NEW], new Error('no answer'))
    assert.deepEqual(bootstrap.problems(), [])
    now = 3_600_000
    bootstrap.onDial('moved', [NEW], new Error('no answer'))
    assert.equal(bootstrap.problems()[0]?.value, NEW)
  })
})
