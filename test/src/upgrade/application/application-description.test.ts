import assert from 'node:assert/strict'
import { applicationSchema } from '../../../../src/upgrade/application/application.ts'
import {
  checkFeatures,
  describeApplication,
  encodeDescriptions,
  findWrittenDescription,
  withDefaults,
  withDescribedFields
} from '../../../../src/upgrade/application/application-description.ts'

const application = (fields: object = {}) => applicationSchema.parse({ data: [], ...fields })
const read = (written: object) =>
  findWrittenDescription(
    new TextDecoder().decode(encodeDescriptions({ 'a.js': { requires: [], ...written } })),
    'a.js'
  )!

describe('the description of an application', () => {
  it('Y34: an application without a new key requires nothing, and leaves the times to the peer', () => {
    const { written } = describeApplication(application())
    assert.deepEqual(written, { requires: [] })
    assert.deepEqual(withDefaults(written), { requires: [], startMs: 60_000, stopMs: 30_000 })
  })

  it('Y34: a new key requires its feature, and is kept out of the compiled fields', () => {
    const given = application({ startsWithin: '5m', stopsWithin: '90s' })
    const { compiled, written } = describeApplication(given)
    assert.deepEqual(written, { requires: ['time-limits'], startMs: 300_000, stopMs: 90_000 })
    assert.deepEqual(compiled, application())
    assert.deepEqual(withDescribedFields(compiled, written), given)
  })

  it('Y38: "overlap" requires its feature only if it is true, and excludes data', () => {
    const given = application({ overlap: true, scratch: ['*.bak'] })
    const { compiled, written } = describeApplication(given)
    assert.deepEqual(written, { requires: ['overlap'], overlap: { scratch: ['*.bak'] } })
    assert.deepEqual(withDescribedFields(compiled, written), given)
    assert.deepEqual(describeApplication(application({ overlap: false })), describeApplication(application()))
    assert.throws(() => application({ overlap: true, data: ['media/'] }), /excludes/)
  })

  it('Y30, Y31: "caches" and "skipNoopMigrate" require their features, and are not compiled', () => {
    const given = application({ migrate: ['true'], skipNoopMigrate: true, caches: ['/tmp/cache'] })
    const { compiled, written } = describeApplication(given)
    assert.deepEqual(written.requires, ['caches', 'skip-noop-migrate'])
    assert.deepEqual(compiled, application({ migrate: ['true'] }))
    assert.deepEqual(withDescribedFields(compiled, written), given)
  })

  it('Y34: an unknown field is ignored and passed on, but an unknown feature is refused', () => {
    assert.deepEqual(read({ later: 1 }), { requires: [], later: 1 })
    checkFeatures(withDefaults(read({ later: 1, requires: ['time-limits'] })))
    assert.throws(
      () => checkFeatures(withDefaults(read({ requires: ['teleport'] }))),
      /needs teleport.*update this peer/
    )
  })

  it('Y34: a document that cannot be read does not count as absent', () => {
    for (const text of ['', '{}', '{"modules":{"a.js":{"requires":[],"stopMs":-1}}}'])
      assert.throws(() => findWrittenDescription(text, 'a.js'), { name: 'Malformed' })
    assert.equal(findWrittenDescription('{"modules":{}}', 'constructor'), undefined)
  })

  it('refuses a time without a unit, or outside of the bounds', () => {
    for (const stopsWithin of [30, '30', '0s', '2h', 'soon'])
      assert.equal(applicationSchema.safeParse({ data: [], stopsWithin }).success, false)
  })
})
