import { runHistory } from './random-forms.ts'

describe('more random histories of replicated forms', function () {
  this.timeout(600_000)

  it('E10: every served version reads the values that the model predicts', async () => {
    for (let seed = 100; seed < 300; seed++) await runHistory(seed, 80)
  })
})
