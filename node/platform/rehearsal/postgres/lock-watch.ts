/**
 * Measures how long a migration keeps writers from the existing tables of a copy (SPEC Q43). Locks on tables are listed in `pg_locks`.
 * Locks on rows are not, so the watch tries to lock a sample of the rows, as a writer would.
 */
import { setTimeout as delay } from 'node:timers/promises'
import type { Session } from './session.ts'

const POLL_MS = 100
const SAMPLED_PAGES = 64

const BLOCKS_TABLE = ['ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock']

const selectLocks = (guard: number): string => `SELECT relation::int8 AS id, virtualtransaction AS holder, mode,
    1000 * extract(epoch FROM statement_timestamp()) AS at
  FROM pg_locks
  WHERE locktype = 'relation' AND granted AND mode <> 'AccessShareLock' AND pid NOT IN (pg_backend_pid(), ${guard})
    AND database = (SELECT oid FROM pg_database WHERE datname = current_database())`

/** The wait need not be for a table itself. It may be for its sequence, or for its row in the catalog. */
const selectWaiting = (guard: number): string =>
  `SELECT EXISTS (SELECT FROM pg_locks WHERE NOT granted AND ${guard} = ANY (pg_blocking_pids(pid)))`

/** It never waits for the migration, and holds its own locks for milliseconds. A table that it cannot read is locked as a whole. */
const HAS_LOCKED_ROWS = `CREATE FUNCTION pg_temp.has_locked_rows(id regclass) RETURNS boolean
  LANGUAGE plpgsql SET lock_timeout = '10ms' AS $$
  DECLARE sample text; seen bigint; free bigint;
  BEGIN
    sample := format('SELECT FROM ONLY %s TABLESAMPLE SYSTEM (%s) REPEATABLE (1)',
      id, least(100, 100.0 * ${SAMPLED_PAGES} * 8192 / greatest(pg_relation_size(id), 1)));
    EXECUTE format('SELECT (SELECT count(*) FROM (%s) a), (SELECT count(*) FROM (%1$s FOR NO KEY UPDATE SKIP LOCKED) b)', sample)
      INTO seen, free;
    RETURN 2 * free < seen;
  EXCEPTION WHEN lock_not_available OR undefined_table OR syntax_error OR serialization_failure THEN RETURN false;
  END $$`

interface Lock {
  id: number
  holder: string
  mode: string
  /** The time of the server, which does not depend on how soon this process gets to read the result. */
  at: number
}

export interface Blocking {
  ms: number
  /** Whether the table itself was locked, and not only most of its rows. */
  isWhole: boolean
}

export class LockWatch {
  /** For each table, the longest time for which one transaction was seen to block it. */
  readonly longest = new Map<number, Blocking>()
  /** Whether the migration has asked for one of the tables that were left empty. */
  hasReachedEmpty = false
  readonly #session: Session
  readonly #watched: ReadonlySet<number>
  readonly #guard: number
  /** Both are keyed by the table and the transaction, and describe the last poll. */
  #held = new Set<string>()
  #blockedSince = new Map<string, number>()

  /** @param guard the process of the session that has locked the empty tables, so that any use of them shows as a wait, or 0 */
  static async open(session: Session, watched: Iterable<number>, guard: number): Promise<LockWatch> {
    await session.run(HAS_LOCKED_ROWS)
    return new LockWatch(session, new Set(watched), guard)
  }

  private constructor(session: Session, watched: ReadonlySet<number>, guard: number) {
    this.#session = session
    this.#watched = watched
    this.#guard = guard
  }

  /** Polls until the migration has ended, or has reached an empty table. */
  async follow(ended: Promise<unknown>, onPoll: () => void): Promise<void> {
    const hasEnded = ended.then(() => true)
    while (!this.hasReachedEmpty && !(await Promise.race([hasEnded, delay(POLL_MS, false)]))) {
      await this.#poll()
      onPoll()
    }
  }

  async #poll(): Promise<void> {
    if (this.#guard !== 0) this.hasReachedEmpty = await this.#session.value(selectWaiting(this.#guard))
    const locks = await this.#session.rows<Lock>(selectLocks(this.#guard))
    const relevant = locks.filter(({ id }) => this.#watched.has(id))
    const held = Map.groupBy(relevant, ({ id, holder }) => `${id} ${holder}`)
    const blockedSince = new Map<string, number>()
    for (const [key, some] of held) {
      const { id, at } = some[0]!
      const isWhole = some.some(({ mode }) => BLOCKS_TABLE.includes(mode))
      if (!isWhole && !(await this.#hasLockedRows(key, some))) continue
      const since = this.#blockedSince.get(key) ?? at
      blockedSince.set(key, since)
      if (at - since >= (this.longest.get(id)?.ms ?? 0)) this.longest.set(id, { ms: at - since, isWhole })
    }
    this.#held = new Set(held.keys())
    this.#blockedSince = blockedSince
  }

  /** A short transaction is not worth a probe. */
  async #hasLockedRows(key: string, locks: readonly Lock[]): Promise<boolean> {
    const mayLockRows = locks.some(({ mode }) => mode === 'RowExclusiveLock' || mode === 'RowShareLock')
    if (!mayLockRows || !this.#held.has(key)) return false
    return await this.#session.value(`SELECT pg_temp.has_locked_rows(${locks[0]!.id})`)
  }
}
