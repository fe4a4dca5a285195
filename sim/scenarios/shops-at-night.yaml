description: >
  2,000 shops in three time zones, with three tills each. The tills of a shop share its DSL line, and may upgrade only
  between 01:00 and 05:00. The upgrade is injected a minute after midnight in New York.
peers: 6000
groups: { size: 0 }
sites: 3
startsAt: 2027-01-13 05:00Z
topology:
  kind: regions
  shares: { east: 50%, central: 30%, west: 20% }
  latency:
    east: { east: 15ms, central: 25ms, west: 40ms }
    central: { central: 15ms, west: 25ms }
    west: { west: 15ms }
bandwidth: { up: 2.5Mbit/s, down: 16Mbit/s }
start: formed
upgrades:
  - at: 1m
    bundle: 40MiB
    transform: { least: 5s, p50: 20s, p95: 2m, most: 10m }
    schedule:
      byLabel:
        - region
        - east: { window: { cron: "0 1 * * *", duration: 4h, timezone: America/New_York } }
          central: { window: { cron: "0 1 * * *", duration: 4h, timezone: America/Chicago } }
          west: { window: { cron: "0 1 * * *", duration: 4h, timezone: America/Los_Angeles } }
calls: { perSecond: 1 }
writes: 0
