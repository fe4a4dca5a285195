import { defineUpgrade } from 'upstart-peer'

export default defineUpgrade({ version: 1, description: 'issues', classes: { Tracker: { object: './tracker.ts' } } })
