import assert from 'node:assert/strict'
import {
  formatCopyAddress,
  parseAddress,
  redirectVariables,
  toVariables
} from '../../../../../node/platform/rehearsal/postgres/address.ts'

const read = (url: string, inherited = {}) => toVariables(parseAddress(url)!, inherited)
const COPY = { user: 'shop owner', database: 'shop', port: 5432 }

describe('the address of a PostgreSQL database', () => {
  it('Q42: a password keeps its special characters, whether or not they are escaped', () => {
    for (const password of ['p@ss', 'a:b/c', 'what?', '100%', `q"'#`, 'grüß', 'a/b@c?d', '12/34'])
      for (const written of [password, encodeURIComponent(password)])
        assert.deepEqual(
          read(`postgres://shop:${written}@db.example:6432/shop`),
          { PGHOST: 'db.example', PGPORT: '6432', PGDATABASE: 'shop', PGUSER: 'shop', PGPASSWORD: password },
          written
        )
  })

  it('Q42: sockets, several hosts and the dialects of drivers are understood', () => {
    assert.deepEqual(
      read('postgresql:///shop?host=/run/postgresql&user=a@b', { PGPASSWORD: 'x', PGOPTIONS: '-c a=b' }),
      {
        ...{ PGHOST: '/run/postgresql', PGDATABASE: 'shop', PGUSER: 'a@b', PGPASSWORD: 'x' }
      }
    )
    assert.partialDeepStrictEqual(read('postgis://[::1]:1,b/shop'), { PGHOST: '::1,b', PGPORT: '1,' })
    assert.equal(read('postgres://%2Frun%2Fpostgresql/shop')['PGHOST'], '/run/postgresql')
    for (const query of ['ssl=true', 'sslmode=no-verify', 'schema=public&sslmode=require'])
      assert.deepEqual(read(`postgresql+asyncpg://db?${query}`), { PGHOST: 'db', PGSSLMODE: 'require' })
    assert.equal(parseAddress('db.example:5432'), undefined)
  })

  it('Q42: the copy gets an address in the form of the live one, for JDBC, libpq and Npgsql', () => {
    const forms = {
      'jdbc:postgresql://db:6432/x?user=a&password=p%3B+%27q&sslmode=verify-full&currentSchema=s':
        'jdbc:postgresql://127.0.0.1:5432/shop?user=shop%20owner&password=rehearsal&sslmode=disable&currentSchema=s',
      "host=db port = 6432 dbname=x user=a password='p; \\'q' sslmode=verify-full options='-c a=b'":
        "host='127.0.0.1' port='5432' dbname='shop' user='shop owner' password='rehearsal' sslmode='disable' options='-c a=b'",
      'Server=db:6432;Database=x;User Id=a;Password="p; \'q";SSL Mode=VerifyFull;Search Path=s;':
        'host="127.0.0.1";port="5432";Database="shop";Username="shop owner";password="rehearsal";sslmode="disable";Search Path="s"'
    }
    const place = { PGHOST: 'db', PGPORT: '6432', PGDATABASE: 'x', PGSSLMODE: 'verify-full' }
    for (const [live, copy] of Object.entries(forms)) {
      assert.deepEqual(read(live), { ...place, PGUSER: 'a', PGPASSWORD: "p; 'q" }, live)
      assert.equal(formatCopyAddress(parseAddress(live)!, COPY), copy)
    }
    for (const other of ['', 'a=b', "host='db", 'host=db shop']) assert.equal(parseAddress(other), undefined, other)
  })

  it('Q42: nothing that leads to the live server is left in the address of the copy', () => {
    const live = parseAddress(
      'postgresql+psycopg://a:secret@db/x?host=/run&password=secret&sslmode=verify-full&sslcert=c&schema=s'
    )!
    assert.equal(
      formatCopyAddress(live, COPY),
      'postgresql+psycopg://shop%20owner:rehearsal@127.0.0.1:5432/shop?sslmode=disable&schema=s'
    )
    assert.deepEqual(redirectVariables({ PGHOST: 'db', PGSSLMODE: 'require', OTHER: 'x' }, COPY), {
      PGHOST: '127.0.0.1',
      PGSSLMODE: undefined
    })
  })
})
