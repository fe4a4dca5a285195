/** The `beforeStop` hooks of `examples/recipes` against real servers. */
import assert from 'node:assert/strict'
import { benchOfSuite, WORK } from './bench.ts'

const CACHE = { IS_CACHE: 'yes' }
/** A change to a configuration file, and the cause that the refusal has to name. */
type Fault = [title: string, lines: string, cause: RegExp]

describe('the shipped recipes refuse a fatal stop', function () {
  this.timeout(300_000)

  describe('Redis', () => {
    const bench = benchOfSuite(
      'redis-server.service',
      'redis-7',
      'mkdir data other',
      `printf '# A comment\\ndir ${WORK}/data\\ndaemonize yes\\ninclude ${WORK}/more*.conf\\n' >redis.conf`,
      `echo 'appendonly no' >more.conf`,
      `/usr/bin/redis-server ${WORK}/redis.conf`,
      'await redis-cli -e set key value'
    )
    const faults: Fault[] = [
      ['an unknown setting', 'maxmemroy 1gb', /would not start.*maxmemroy/],
      ['an append-only file that was never written', 'appendonly yes', /runs with "appendonly no", .* with "yes"/],
      ['another directory', `dir "${WORK}/other"`, /runs with "dir .*data", .*other/],
      ['another snapshot', 'dbfilename new.rdb', /dump\.rdb.*new\.rdb/],
      ['a primary that would return as a replica', 'slaveof 127.0.0.1 1', /"replicaof no one", .*"127.0.0.1 1"/]
    ]
    for (const [title, lines, cause] of faults) it(title, () => bench().assertRefusesWith('more.conf', lines, cause))

    it('a primary that saves nothing, unless it is a cache or a replica', () => {
      bench().run(`redis-cli config set save ''`)
      bench().assertRefuses(/saves nothing.*IS_CACHE/)
      bench().assertAgrees(CACHE)
      bench().run('redis-cli replicaof 127.0.0.1 1')
      bench().assertRefuses(/"replicaof 127.0.0.1 1", .*"no one"/)
      bench().run(`echo 'replicaof 127.0.0.1 1' >>more.conf`)
      bench().assertAgrees()
      bench().run('redis-cli replicaof no one', 'sed -i /replicaof/d more.conf', 'redis-cli config set save "3600 1"')
    })

    it('a primary that does not save at its stop', () => {
      bench().run('redis-cli config set shutdown-on-sigterm nosave')
      bench().assertRefuses(/saves nothing/)
      bench().run('redis-cli config set shutdown-on-sigterm default')
    })

    it('a disk to which it cannot write', () => {
      const saves = (result: string) => [
        'redis-cli bgsave',
        `await sh -c 'redis-cli info | grep last_bgsave_status:${result}'`
      ]
      bench().run('chmod -w data', ...saves('err'))
      bench().assertRefuses(/cannot write/)
      bench().run('chmod +w data', ...saves('ok'))
    })

    it('persistence that neither the file nor the unit has', () => {
      const isWritten = `await sh -c 'redis-cli info | grep -cE "^aof_rewrite_(in_progress|scheduled):0" | grep -x 2'`
      bench().run('redis-cli config set appendonly yes', isWritten)
      bench().assertRefuses(/CONFIG REWRITE/)
      bench().run(`echo 'ExecStart={ argv[]=redis-server redis.conf --appendonly yes ; pid=0 }' >unit`)
      bench().assertAgrees()
    })

    it('a server that does not tell its state', () => {
      bench().run('redis-cli config set requirepass secret')
      bench().assertRefuses(/NOAUTH/)
      bench().assertAgrees({ REDISCLI_AUTH: 'secret' })
    })

    it('but not a server without the command CONFIG, as long as its files show that it keeps its data', () => {
      const restartWith = (setting: string): string =>
        bench().run(
          'REDISCLI_AUTH=secret redis-cli shutdown nosave',
          `await sh -c '! redis-cli ping'`,
          ': >unit',
          `printf 'rename-command CONFIG ""\\n${setting}\\n' >more.conf`,
          `touch -d '1 hour ago' more.conf redis.conf`,
          `/usr/bin/redis-server ${WORK}/redis.conf`,
          'await redis-cli -e set key value'
        )
      const change = (lines: string): string =>
        bench().run(`echo '${lines}' >>more.conf`, `touch -d '1 hour' more.conf`)
      restartWith('')
      bench().assertAgrees()
      restartWith('save ""')
      bench().assertRefuses(/saves nothing/)
      change('save 3600 1')
      bench().assertRefuses(/cannot tell .*more\.conf has changed/)
      restartWith('appendonly yes')
      change('maxmemory 1gb')
      bench().assertAgrees()
      change(`dir ${WORK}/other`)
      bench().assertRefuses(/without its append-only file/)
    })
  })

  describe('PostgreSQL', () => {
    const bin = '/usr/lib/postgresql/15/bin'
    const settings = '/etc/postgresql/15/main'
    const start = `${bin}/pg_ctl -D ${settings} -l log start`
    const bench = benchOfSuite(
      'postgresql@15-main.service',
      'postgres-15',
      `${bin}/initdb --no-sync --auth trust data`,
      `mkdir -p ${settings}`,
      `cp data/pg_*.conf ${settings}`,
      `echo "data_directory = '${WORK}/data'\nshared_preload_libraries = 'auto_explain, \\"\\$libdir/pg_prewarm\\"'" >${settings}/postgresql.conf`,
      start,
      `${bin}/createdb`
    )
    const faults: Fault[] = [
      ['an unknown setting', 'max_conections = 5', /max_conections/],
      ['another directory', `data_directory = '${WORK}'`, /not a data directory/],
      ['a missing library', "shared_preload_libraries = 'auto_explain,pg_none'", /names pg_none/],
      ['a missing certificate', 'ssl = on', /ssl_cert_file server\.crt/]
    ]
    for (const [title, lines, cause] of faults)
      it(title, () => bench().assertRefusesWith(`${settings}/postgresql.conf`, lines, cause))

    it('a key that other accounts can read, and a missing list of authorities', () => {
      const file = `${settings}/postgresql.conf`
      bench().run(`cp ${file} plain`, `echo 'ssl = on' >>${file}`, 'touch data/server.crt data/server.key')
      bench().run('chmod 640 data/server.key')
      bench().assertRefuses(/other accounts have access to server\.key/)
      bench().run('chmod 600 data/server.key')
      bench().assertRefusesWith(file, "ssl_ca_file = 'root.crt'", /ssl_ca_file root\.crt/)
      bench().run(`cat plain >${file}`)
    })

    it('a wrong rule for clients', () =>
      bench().assertRefusesWith(`${settings}/pg_hba.conf`, 'local all all trsut', /pg_hba\.conf, line \d+: .*trsut/))

    it('but not a rule that merely cannot match', () => {
      bench().run(`echo 'hostssl all all 192.0.2.0/24 trust' >>${settings}/pg_hba.conf`)
      bench().assertAgrees()
    })

    it('a standby with lower limits than its primary', () => {
      bench().run(`${bin}/pg_ctl -D data stop`, 'touch data/standby.signal', start)
      bench().assertRefusesWith(`${settings}/postgresql.conf`, 'max_connections = 50', /is 50, but its primary has 100/)
    })
  })

  describe('NATS', () => {
    const start = (store: string): string[] => [
      `echo 'listen: 127.0.0.1:4222, http: 127.0.0.1:8222, server_name: $NAME, jetstream { store_dir: ${store} }' >nats.conf`,
      'NAME=one nats-server -c nats.conf >log 2>&1 & echo $! >unit',
      'await curl -f http://127.0.0.1:8222/healthz'
    ]
    const bench = benchOfSuite('nats-server.service', 'nats', ...start(`${WORK}/data`))
    const addStream = (name: string, storage: string): void => {
      const body = JSON.stringify({ name, storage })
      const request = `CONNECT {}\\r\\nSUB in 1\\r\\nPUB $JS.API.STREAM.CREATE.${name} in ${body.length}\\r\\n${body}\\r\\n`
      bench().run('exec 3<>/dev/tcp/127.0.0.1/4222', `printf '${request}' >&3`, 'grep -m 1 created <&3')
    }

    it('an unknown setting', () => bench().assertRefusesWith('nats.conf', 'prot: 1', /would not start.*prot/))

    it('a stream in the memory of one member, unless it is a cache', () => {
      addStream('orders', 'file')
      bench().assertAgrees()
      addStream('sessions', 'memory')
      bench().assertRefuses(/stream sessions exists only in the memory/)
      bench().assertAgrees(CACHE)
    })

    it('streams in /tmp', () => {
      bench().run('kill -9 $(cat unit)', `await sh -c '! curl http://127.0.0.1:8222'`, ...start('/tmp/nats'))
      bench().assertAgrees()
      addStream('orders', 'file')
      bench().assertRefuses(/streams are in \/tmp\/nats/)
    })

    it('but not a server without a configuration file', () => {
      const health = 'curl -f http://127.0.0.1:8222/healthz'
      bench().run('kill -9 $(cat unit)', `await sh -c '! ${health}'`)
      bench().run('nats-server -m 8222 >log 2>&1 & echo $! >unit', `await ${health}`)
      bench().assertAgrees()
    })
  })

  describe('Galera', () => {
    const file = '/etc/mysql/my.cnf'
    const setSize = (size: number) => `printf '#!/bin/sh\\nprintf "wsrep_cluster_size\\\\t${size}"' >bin/mariadb`
    // The real server reads the options. The size of the cluster comes from a stand-in for the client.
    const bench = benchOfSuite(
      'mariadb.service',
      'mariadb',
      'touch libgalera_smm.so',
      `echo '[mariadbd]\nbinlog_format = row\nwsrep_on = ON\nwsrep_provider = ${WORK}/libgalera_smm.so\nwsrep_cluster_address = gcomm://a,b,c' >${file}`,
      setSize(3),
      'chmod +x bin/mariadb'
    )
    const faults: Fault[] = [
      ['an unknown setting', 'max_conections = 5', /would not start.*max_conections/],
      ['a restart without Galera', 'wsrep_on = OFF', /without Galera/],
      ['the address that bootstraps a new cluster', 'wsrep_cluster_address = gcomm://', /split the cluster/]
    ]
    for (const [title, lines, cause] of faults) it(title, () => bench().assertRefusesWith(file, lines, cause))

    it('the last member of a cluster, unless it bootstraps itself', () => {
      bench().run(setSize(1))
      bench().assertRefuses(/galera_new_cluster/)
      bench().run(`echo 'wsrep_cluster_address = gcomm://' >>${file}`)
      bench().assertAgrees()
    })
  })

  describe('ZooKeeper', () => {
    const file = '/etc/zookeeper/conf/zoo.cfg'
    // The hook reads only files.
    const bench = benchOfSuite(
      'zookeeper.service',
      undefined,
      'mkdir -p data/version-2 /etc/zookeeper/conf',
      'touch data/version-2/snapshot.0 data/version-2/log.1',
      'echo 2 >data/myid',
      `echo 'dataDir=${WORK}/data\nserver.1=a:2888:3888\nserver.2 = b:2888:3888' >${file}`,
      'echo server.1=a:2888:3888 >members'
    )
    const faults: Fault[] = [
      ['another directory', `dataLogDir=${WORK}`, /has no data/],
      ['a list of members without this one', `dynamicConfigFile=${WORK}/members`, /members has no line server\.2/]
    ]
    for (const [title, lines, cause] of faults) it(title, () => bench().assertRefusesWith(file, lines, cause))

    it('a wrong id', () => bench().assertRefusesWith('data/myid', 'two', /does not hold a number/))

    it('a log without a snapshot', () => {
      bench().run('rm data/version-2/snapshot.0')
      bench().assertRefuses(/no snapshot/)
      bench().run(`echo snapshot.trust.empty=true >>${file}`)
      bench().assertAgrees()
    })
  })

  describe('etcd', () => {
    const members = [1, 2, 3]
    const urlOf = (member: number, port = 2379): string => `http://127.0.0.${member}:${port}`
    const cluster = members.map((one) => `m${one}=${urlOf(one, 2380)}`).join()
    const start = (one: number): string =>
      `etcd --name m${one} --data-dir m${one} --listen-client-urls ${urlOf(one)} --advertise-client-urls ${urlOf(one)} --listen-peer-urls ${urlOf(one, 2380)} --initial-advertise-peer-urls ${urlOf(one, 2380)} --initial-cluster ${cluster} >m${one}.log 2>&1 & echo $! >m${one}.pid`
    const bench = benchOfSuite(
      'etcd.service',
      'etcd-3.4',
      `echo ETCD_DATA_DIR=/var/lib/etcd/default >unit`,
      `printf '%s (ignore_errors=yes)\\n' ${WORK}/etcd.env /etc/none /etc/default/etcd >>unit`,
      `echo 'ETCD_DATA_DIR=${WORK}/m1 ' >etcd.env`,
      `echo '# ETCD_DATA_DIR="/var/lib/etcd"' >/etc/default/etcd`,
      ...members.map(start),
      'await etcdctl endpoint health --cluster'
    )
    const on = (member: number) => ({ ETCDCTL_ENDPOINTS: urlOf(member) })
    function findLeader(): number {
      const codes = members.map((one) => bench().hook('leader', on(one)).code)
      assert.deepEqual(codes.toSorted(), [0, 1, 1])
      return members[codes.indexOf(0)]!
    }
    const faults: Fault[] = [
      ['a forced new cluster', 'ETCD_FORCE_NEW_CLUSTER="true"', /split the cluster/],
      ['the option for a new cluster', 'DAEMON_ARGS="--force-new-cluster"', /split the cluster/],
      ['another directory', `ETCD_DATA_DIR="${WORK}"`, /without its data/],
      ['a missing certificate', 'ETCD_PEER_CERT_FILE=/none.pem', /ETCD_PEER_CERT_FILE=\/none\.pem/]
    ]
    for (const [title, lines, cause] of faults)
      it(title, () => bench().assertRefusesWith('/etc/default/etcd', lines, cause))

    it('the leader hands over to a member that is done, or to any member if the peer names none', () => {
      for (const [variable, prefix] of [
        ['UPSTART_DONE', 'other m'],
        ['UPSTART_DONE_ADDRESSES', '127.0.0.']
      ] as const)
        for (const step of [1, 2]) {
          const leader = findLeader()
          const done = members[(leader - 1 + step) % members.length]!
          bench().assertAgrees({ ...on(leader), [variable]: `${prefix}${done}` })
          assert.equal(findLeader(), done)
        }
      const leader = findLeader()
      bench().assertAgrees(on(leader))
      assert.notEqual(findLeader(), leader)
    })

    it('a stop that would cost the quorum', () => {
      const leader = findLeader()
      const follower = members.find((one) => one !== leader)!
      bench().run(`kill -9 $(cat m${follower}.pid)`)
      bench().assertRefuses(/only 1 of the 2 other members/, on(leader))
      const codes = (['ready', 'leader'] as const).map((name) => bench().hook(name, on(follower)).code)
      assert.deepEqual(codes, [1, 2])
    })
  })
})
