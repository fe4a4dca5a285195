/** Which packages belong to a unit's recipe, and which versions `init --latest` chooses. The records are abridged from Debian 12. */
import assert from 'node:assert/strict'
import { chooseLatest, updatePackages } from '../../../../../node/cli/authoring/init-latest.ts'
import { findOwnPackages, parseCandidates } from '../../../../../node/platform/hosts/unit-packages.ts'

/** The source, followed by the name, the section and the dependencies. */
const PACKAGES = [
  ['galera-4', 'galera-4;libs;libc6 (>= 2.34), libssl3 (>= 3.0.0),'],
  ['haproxy', 'haproxy;net;libc6 (>= 2.34), libssl3 (>= 3.0.0),'],
  ['glibc', 'libc6;libs;libgcc-s1,libidn2-0 (>= 2.0.5~)'],
  ['openssl', 'libssl3;libs;libc6 (>= 2.34),'],
  ['mariadb', 'mariadb-server;database;galera-4 (>= 26.4), debconf (>= 0.5) | debconf-2.0, libc6 (>= 2.34), libssl3,'],
  ['mariadb', 'mariadb-server-core;database;libc6 (>= 2.34), libssl3 (>= 3.0.0),'],
  ['openjdk-17', 'openjdk-17-jre-headless;java;libc6 (>= 2.34),'],
  ['patroni', 'patroni;database;python3-psycopg2, python3:any,iproute2'],
  ['python3.11', 'python3.11-minimal;python;libc6 (>= 2.35),'],
  ['rsync', 'rsync;net;libc6 (>= 2.34),'],
  ['postgresql-15', 'postgresql-15;database;postgresql-common (>= 241~), libc6 (>= 2.35), libssl3 (>= 3.0.0),'],
  ['pg-cron', 'postgresql-15-cron;database;postgresql-15, libc6 (>= 2.14),'],
  ['postgresql-common', 'postgresql-common;database;adduser, perl:any,'],
  ['zookeeper', 'zookeeper;java;adduser, default-jre,'],
  ['zookeeper', 'zookeeperd;net;zookeeper (= 3.8.0-11+deb12u1),'],
  // This package is invented. It depends directly on a runtime.
  ['broker', 'broker;universe/java;openjdk-17-jre-headless,']
] as const
const JAVA = 'openjdk-17-jre-headless'

describe('the packages of a server', () => {
  const find = (owner: string, runner: string, ...mapped: string[]): string =>
    findWith([runner], owner, runner, ...mapped)
  const findWith = (listeners: string[], owner: string, runner: string, ...mapped: string[]): string =>
    findOwnPackages({
      listeners,
      installed: PACKAGES.map(([source, line]) => `installed ${line.split(';')[0]} 1 ${source}`),
      owner: [owner],
      runners: [runner],
      mapped: ['libc6', 'libssl3', ...mapped],
      relations: PACKAGES.map(([, line]) => line)
    }).join(' ')

  it('include a plugin only if the server has loaded it', () => {
    assert.equal(
      find('mariadb-server', 'mariadb-server-core', 'galera-4'),
      'galera-4 mariadb-server mariadb-server-core'
    )
    assert.equal(find('mariadb-server', 'mariadb-server-core'), 'mariadb-server mariadb-server-core')
    assert.equal(find('postgresql-common', 'postgresql-15', 'postgresql-15-cron'), 'postgresql-15 postgresql-15-cron')
  })

  it('include a server that the unit supervises, with its plugins, but no tool that happens to listen', () => {
    const python = 'python3.11-minimal'
    assert.equal(
      findWith([python, 'postgresql-15', 'rsync'], 'patroni', python, 'postgresql-15-cron'),
      'patroni postgresql-15 postgresql-15-cron'
    )
  })

  it('include neither general libraries nor a language runtime', () => {
    assert.equal(find('haproxy', 'haproxy'), 'haproxy')
    assert.equal(find('zookeeperd', JAVA, JAVA), 'zookeeper zookeeperd')
    assert.equal(find('broker', JAVA, JAVA), 'broker')
    assert.equal(find('', JAVA, JAVA), '')
  })
})

describe('init --latest', () => {
  const OLD = '5:7.0.15-1~deb12u7'
  const NEW = '5:7.0.15-1~deb12u10'
  const host = (name: string, candidate: string, refreshFailure?: string) => {
    const policy = `redis-tools:\n  Installed: ${OLD}\n  Candidate: ${candidate}\n  Version table:\n     ${NEW} 500\n        500 file:/srv/repository ./ Packages\n *** ${OLD} 500\n        100 /var/lib/dpkg/status`
    return { name, facts: { candidates: parseCandidates(policy), refreshFailure } }
  }
  const choose = (...hosts: ReturnType<typeof host>[]) => chooseLatest('db.service', { 'redis-tools': OLD }, hosts)

  it("chooses apt's candidate, which a pin may hold back", () => {
    assert.deepEqual(choose(host('a', NEW), host('b', NEW)).packages, { 'redis-tools': NEW })
    assert.deepEqual(choose(host('a', OLD)).packages, { 'redis-tools': OLD })
  })

  it('refuses if the hosts offer different versions, or none', () => {
    assert.throws(() => choose(host('a', NEW), host('b', OLD)), { code: 'HostFailed', message: /u10 on a, .*u7 on b/ })
    assert.throws(() => choose(host('a', '(none)')), { code: 'HostFailed' })
  })

  it('says that nothing is newer only if every host has refreshed its lists', () => {
    assert.match(choose(host('a', OLD)).notes.join(), /no newer packages/)
    assert.match(choose(host('a', OLD), host('b', OLD, 'E: Failed')).notes.join(), /^b could not refresh.*E: Failed$/)
  })

  it('refuses a version without packages', async () => {
    await assert.rejects(updatePackages([], undefined), { code: 'Usage' })
  })
})
