import assert from 'node:assert/strict'
import { encodeRestartOrder } from '../../../../src/statements/restart-order.ts'
import { HOSTS, ServiceHosts } from './service-hosts.ts'

describe('an ordered restart while another host is offline (SPEC S53)', () => {
  type Version = Parameters<ServiceHosts['ship']>[1]
  type Command = 'secrets' | 'restart'

  /** Returns the outcome of a restart on `peer-a`. The order is given before anybody has noticed that `peer-b` is gone. */
  function restartAlone(...versions: Version[]): string | undefined {
    const hosts = new ServiceHosts()
    for (const version of versions) hosts.ship('Shop', version)
    return restartWithoutOther(hosts)
  }

  function restartWithoutOther(hosts: ServiceHosts, command?: Command): string | undefined {
    hosts.network.remove('peer-b')
    order(hosts, 'peer-a', command)
    hosts.settle()
    return outcomeOf(hosts, 'peer-a')
  }

  function order({ network }: ServiceHosts, peer: string, command: Command = 'secrets'): void {
    const { incarnation } = network.driver(peer).record!
    const flags = { isReload: false, unlessLeader: false, onlyIfDown: false, isLast: true }
    network
      .driver(peer)
      .state({ what: 'retry', target: encodeRestartOrder('Shop', { run: 1, incarnation, ...flags }), peer })
    const { object, sequence } = network.peer(peer).queries.waitingOrders[0]!
    if (command === 'secrets') network.step(peer, { type: 'pass-offline', object, sequence })
  }

  const outcomeOf = ({ network }: ServiceHosts, peer: string) => network.annex(peer, peer)?.restarts?.[0]?.outcome

  /** Returns two hosts that run Shop, and whose third member is known to be offline. */
  function loseThirdHost(): ServiceHosts {
    const hosts = new ServiceHosts()
    hosts.network.add('peer-c', { group: 'g' })
    for (const host of HOSTS) hosts.network.join(host, 'peer-c')
    hosts.state({ what: 'roster', group: 'g', number: 2, members: [...HOSTS, 'peer-c'] })
    hosts.ship('Shop')
    hosts.network.remove('peer-c')
    hosts.settle()
    return hosts
  }

  it('S53: an application restarts for new secrets, at its first version and at a later one', () => {
    assert.deepEqual([restartAlone({}), restartAlone({}, {})], ['done', 'done'])
  })

  it('S53: an application waits for a host that is rebooting in its turn', () => {
    const hosts = new ServiceHosts()
    hosts.ship('Shop')
    const request = { id: 'b', purpose: 'reboot' as const, note: '', unlessLeader: false, isForced: false }
    hosts.network.step('peer-b', { type: 'turn', request })
    hosts.settle()
    assert.equal(restartWithoutOther(hosts), undefined)
  })

  it('S53: two hosts that get their orders at the same moment restart one after the other', () => {
    const hosts = loseThirdHost()
    let mostInTurn = 0
    hosts.network.onStep = () => {
      const inTurn = HOSTS.filter((host) => hosts.network.peer(host).queries.outage !== undefined)
      mostInTurn = Math.max(mostInTurn, inTurn.length)
    }
    for (const host of HOSTS) order(hosts, host)
    hosts.network.run(120_000)
    assert.deepEqual([mostInTurn, ...HOSTS.map((host) => outcomeOf(hosts, host))], [1, 'done', 'done'])
  })

  it('S53: an application waits while it is down on a reachable host', () => {
    const hosts = loseThirdHost()
    const other = hosts.network.driver('peer-b')
    // The host never completes the start of the application.
    other.answerNext = () => undefined
    hosts.network.restart('peer-b')
    hosts.settle()
    assert.equal(hosts.record('peer-b', 'Shop').serving, false)
    order(hosts, 'peer-a')
    hosts.settle()
    assert.equal(outcomeOf(hosts, 'peer-a'), undefined)
    Reflect.deleteProperty(other, 'answerNext')
    while (other.commands.length > 0) other.answerNext()
    hosts.settle()
    assert.equal(outcomeOf(hosts, 'peer-a'), 'done')
  })

  it('S53: the order of "upstart restart" waits for the permit, at a first version and at a later one', () => {
    const hosts = [new ServiceHosts(), new ServiceHosts()]
    for (const one of [...hosts, hosts[1]!]) one.ship('Shop')
    const outcomes = hosts.map((one) => restartWithoutOther(one, 'restart'))
    assert.deepEqual(outcomes, [undefined, undefined])
  })

  it('S53: a mark applies only to its own order, which may already be waiting for the permit', () => {
    const hosts = loseThirdHost()
    order(hosts, 'peer-a', 'restart')
    const { object, sequence } = hosts.network.peer('peer-a').queries.waitingOrders[0]!
    const outcomes = [sequence - 1, sequence].map((marked) => {
      hosts.network.step('peer-a', { type: 'pass-offline', object, sequence: marked })
      hosts.settle()
      return outcomeOf(hosts, 'peer-a')
    })
    assert.deepEqual(outcomes, [undefined, 'done'])
  })
})
