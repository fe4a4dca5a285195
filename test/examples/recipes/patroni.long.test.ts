/** The hooks of Patroni against two real members with TLS, client certificates, a password and synchronous replication. */
import assert from 'node:assert/strict'
import { benchOfSuite, WORK } from './bench.ts'

const MEMBERS = [1, 2]
const FILE = '/etc/patroni/15-shop.yml'

const configOf = (member: number): string =>
  JSON.stringify({
    scope: 'shop',
    name: `m${member}`,
    etcd3: { host: '127.0.0.1:2379' },
    restapi: {
      listen: `127.0.0.${member}:8008`,
      connect_address: `127.0.0.${member}:8008`,
      authentication: { username: 'admin', password: 'secret' },
      verify_client: 'required',
      ...{ certfile: `${WORK}/serverAuth.crt`, keyfile: `${WORK}/serverAuth.key`, cafile: `${WORK}/all.crt` }
    },
    ctl: { certfile: `${WORK}/clientAuth.crt`, keyfile: `${WORK}/clientAuth.key` },
    bootstrap: { dcs: { loop_wait: 2, synchronous_mode: true }, initdb: ['no-sync', { auth: 'trust' }] },
    postgresql: {
      listen: `127.0.0.${member}:543${member}`,
      connect_address: `127.0.0.${member}:543${member}`,
      data_dir: `${WORK}/m${member}`,
      bin_dir: '/usr/lib/postgresql/15/bin',
      pgpass: `${WORK}/m${member}.pgpass`,
      basebackup: ['no-sync', { checkpoint: 'fast' }],
      authentication: { superuser: { username: 'postgres' }, replication: { username: 'replicator' } },
      parameters: { fsync: 'off' }
    },
    tags: { nosync: member === 2 }
  })

/** Each certificate is valid for one purpose only. */
const makeCertificate = (purpose: string): string =>
  `openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=${purpose} -addext extendedKeyUsage=${purpose} -keyout ${purpose}.key -out ${purpose}.crt`

const request = (member: number, path: string): string =>
  `curl -fsSk --cert clientAuth.crt --key clientAuth.key -u admin:secret https://127.0.0.${member}:8008/${path}`
/** Patroni acts only every two seconds, so this polls less often than `await` does. */
const awaitText = (command: string, text: string): string =>
  `try=0; until ${command} 2>/dev/null | grep -q ${text}; do [ $((try += 1)) -lt 240 ] || { tail m?.log; echo 'no ${text}'; exit 1; }; sleep 0.5; done`
const start = (member: number): string => `patroni m${member}.yml >m${member}.log 2>&1 &`

describe('the recipe for Patroni', function () {
  this.timeout(300_000)
  const bench = benchOfSuite(
    'patroni@15-shop.service',
    'patroni',
    ...['serverAuth', 'clientAuth'].map(makeCertificate),
    'cat serverAuth.crt clientAuth.crt >all.crt',
    ...MEMBERS.map((one) => `echo '${configOf(one)}' >m${one}.yml`),
    'etcd --data-dir store --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379 >etcd.log 2>&1 &',
    'await curl -f http://127.0.0.1:2379/health',
    start(1),
    awaitText(request(1, 'primary'), 'running'),
    start(2),
    awaitText(request(1, 'patroni'), 'm2.*streaming'),
    awaitText(request(2, 'replica'), 'running')
  )
  /** Lets the hooks read the configuration of a member. */
  function on(member: number) {
    bench().run(`cp m${member}.yml ${FILE}`)
    return bench()
  }
  const listLeaderCodes = () => MEMBERS.map((one) => on(one).hook('leader').code)
  const setTags = (tags: object): string =>
    bench().run(`sed -i 's/"tags":.*/"tags":${JSON.stringify(tags)}}/' m2.yml`, `${request(2, 'reload')} -X POST`)

  it('finds both members ready, and lets the replica stop', () => {
    for (const member of MEMBERS)
      for (const name of ['check', 'ready'] as const) assert.deepEqual(on(member).hook(name), { code: 0, said: '' })
    assert.deepEqual(listLeaderCodes(), [0, 1])
    on(2).assertAgrees()
  })

  it('waits for a synchronous standby', () => {
    const said = 'Patroni has not chosen a synchronous standby yet'
    assert.deepEqual(on(1).hook('beforeStop'), { code: 75, said })
  })

  it('lets a leader restart in place if no member may be promoted', () => {
    setTags({ nofailover: true })
    bench().run(awaitText(request(1, 'cluster'), 'nofailover'))
    on(1).assertAgrees()
    assert.deepEqual(listLeaderCodes(), [0, 1])
  })

  it('refuses while the cluster is paused, and if the password is wrong', () => {
    setTags({})
    bench().run(awaitText(request(1, 'cluster'), '-v nofailover'))
    const setPause = (pause: boolean) => `${request(1, 'config')} -X PATCH -d '${JSON.stringify({ pause })}'`
    bench().run(awaitText(request(1, 'cluster'), 'sync_standby'), setPause(true))
    bench().run(awaitText(request(1, 'cluster'), 'pause'))
    on(1).assertRefuses(/paused/)
    bench().run(setPause(false), ...MEMBERS.map((one) => awaitText(request(one, 'patroni'), '-vw pause')))
    on(1).assertRefuses(/did not switch over to m2: 401/, { PATRONI_RESTAPI_PASSWORD: 'wrong' })
  })

  it('switches over to the synchronous standby', () => {
    const { code, said } = on(1).hook('beforeStop')
    // On a busy machine, the former leader may follow only after the hook's time limit.
    assert.ok(code === 0 || code === 75, said)
    assert.deepEqual(listLeaderCodes(), [1, 0])
  })
})
