/** What each field of a scenario means, by the sections of docs/reference/scenario.md. */

const STEPS: Readonly<Record<string, string>> = {
  start: 'start the current version',
  copy: 'copy the data before an upgrade',
  warm: 'load the new version',
  drain: 'finish the running calls',
  transform: 'migrate the data',
  prove: 'start the new version and check its health',
  serve: 'begin serving',
  abandon: 'abandon an attempt',
  simulate: 'start a future adapter',
  remove: 'remove an adapter',
  clean: 'delete unused data'
}

const describeSteps = (parent: string, opening: string, steps: readonly string[]): Record<string, string> =>
  Object.fromEntries(steps.map((step) => [`${parent}.${step}`, `${opening} ${STEPS[step]}.`]))

export const MEANINGS: Readonly<Record<string, Record<string, string>>> = {
  'The fleet': {
    description: 'A text for the top of the report.',
    peers: 'The number of peers. With an inventory, the default is its size.',
    inventory: 'A [file that lists the peers](simulator.md#your-fleet).',
    groups: 'The replica groups, whose members have consecutive numbers.',
    'groups.size':
      'The members of each group, or 0 for no groups. Up to `unavailable` leftover peers join the last group.',
    'groups.unavailable': 'How many members may upgrade at once, unless a schedule has its own constraints.',
    classes: 'The names of the services on each peer. By default there is one.',
    labels: 'For each label, the shares of its values, as in `{ link: { fast: 90%, slow: 10% } }`.',
    start:
      'With `formed`, the peers begin with random neighbours and version 1; that is the default without `install` and `servers`. With a duration, they join within that time.',
    bootstrap:
      'The number of contacts with which a peer joins. In a formed fleet, they are peers that never go down, if there are any.',
    startsAt:
      'The date at which the run starts, such as `2026-12-21 20:00`. It is in `timezone` if all peers share one, and otherwise in UTC.',
    timezone: 'One time zone, or zones by label, as in `{ region: { eu: Europe/Berlin } }`.',
    duration:
      'The limit on the simulated time. Without it, a run lasts until all faults are over and no peer makes progress.',
    idle: 'How long the run continues after the fleet has converged.',
    strict: 'Enables slow checks, and records the last events of each peer. It is on for up to 300 peers.',
    lean: 'Saves memory and time in a huge fleet. Peers publish no capabilities, waits or verdicts, and remember no hosts.'
  },
  'Neighbours and gossip': {
    limits: "The protocol's parameters. Their defaults are those of real peers.",
    'limits.degree': '**The number of neighbours** that a peer seeks, in addition to the members of its group.',
    'limits.degreeMax': 'The number of neighbours at which a peer refuses further ones. Keep it above `limits.degree`.',
    'limits.passive': 'The number of spare contacts from which a peer replaces neighbours.',
    'limits.view': 'The number of peers whose versions a peer stores.',
    'limits.strangers': 'How many of those are a random sample, in a fleet that is larger than the view.',
    'limits.round': 'The shortest interval between rounds of anti-entropy.',
    'limits.roundMax': 'The longest such interval, in a fleet that fits into the view.',
    'limits.drain': 'How long an upgrade waits for running calls.',
    'limits.piecesInFlight':
      'How many pieces of a bundle a peer requests at once. Distant neighbours get more requests.',
    'limits.keep': 'How long a peer keeps a bundle that nobody needs.',
    'limits.census': 'The time within which a peer passes on changed counts of the census.',
    'limits.epoch': 'The shortest time after which the census begins a new count.'
  },
  'The network': {
    topology:
      'Where the peers are, and through whom they join; `scale-free` prefers contacts that already have many. Peers always choose their own neighbours.',
    'topology.kind': 'Both kinds give each peer the label `region`. Clusters are named `cluster-0` and so on.',
    'topology.shares':
      "The share of the peers in each region. The default is the inventory's column `region`, or else equal shares of the regions in `roundTrips`.",
    'topology.roundTrips': 'A [CSV file of round trips](simulator.md#measured-round-trips-and-outages).',
    'topology.latency':
      '**One-way** delays, as in `{ eu: { eu: 5ms, us: 45ms }, us: { us: 8ms } }`. They override `roundTrips`.',
    'topology.count': 'The number of clusters.',
    'topology.link': 'The bandwidth between one cluster and all others, in each direction.',
    'topology.delay': 'The one-way delay between clusters.',
    'topology.within': 'The one-way delay within a cluster.',
    'topology.local':
      "The share of a joining peer's contacts that come from its own region. It has no effect on a formed fleet.",
    'topology.groups': 'Whether the members of a group are in different regions or in one.',
    network: 'What happens to messages.',
    'network.delay':
      'The mean one-way delay, unless the topology gives it. In both cases, each connection draws 0.5 to 1.5 times the mean.',
    'network.jitter': 'Each message takes a random additional time of up to this much.',
    'network.loss':
      'The probability that a message is lost, **which breaks its connection**. A lost broadcast breaks nothing; for a lossy link under TCP, use `packetLoss`.',
    'network.packetLoss':
      'The share of packets that TCP retransmits between regions, or else between sites or peers; at most 10%. It only slows downloads.',
    'network.raw': 'Makes the network drop and reorder single messages without breaking connections.',
    'network.duplication': 'The probability that a message arrives twice in a `raw` network.',
    'network.nat': 'Peers behind NAT reach each other only through a relay, unless they share a site.',
    'network.nat.where': 'The labels of the peers behind NAT.',
    'network.detection': 'How long a peer takes to notice a broken connection.',
    'network.dialTimeout': 'The time after which an attempt to connect across a partition fails.',
    'network.pass': 'How long a peer takes to validate a broadcast before it forwards it.',
    bandwidth:
      'The link of each peer, or of each site with `sites`: one rule, or a list in which the first match applies. Without a rule, bandwidth is unlimited.',
    'bandwidth[].where': 'The labels of the peers, as in `{ region: [eu, us], link: slow }`.',
    'bandwidth[].up': 'The bandwidth for sending.',
    'bandwidth[].down': 'The bandwidth for receiving.',
    'bandwidth[].price': 'Replaces `price` for these links.',
    'bandwidth[].price.sent': 'The price per GB sent.',
    'bandwidth[].price.received': 'The price per GB received.',
    price: 'The price of traffic in any currency. A number is the price per GB sent.',
    'price.sent': 'The price per GB sent.',
    'price.received': 'The price per GB received.',
    sites:
      'Which peers share one link: a number of peers, the name of a label, or `group`. Without it, the results call each region a site.',
    uploadHours: 'When peers send bundles, as in `22:00-06:00 Europe/Berlin`.'
  },
  Upgrades: {
    install: 'The installation of version 1, with the same fields as an upgrade.',
    upgrades: 'Version 2, version 3, and so on. By default there is one upgrade.',
    'upgrades[].at':
      'The time of the injection. By default it is 20s for the first upgrade, and a minute later for each further one.',
    'upgrades[].from':
      'The peer that gets the upgrade first, by its labels or its name in the inventory. The default is a random peer.',
    'upgrades[].file':
      'An [upgrade file](simulator.md#your-upgrade-file), which supplies the bundle, the schedule and the adapters.',
    'upgrades[].schedule':
      'When peers upgrade. Without it and without a file, the [default schedule](schedules.md#the-default-schedule) applies.',
    'upgrades[].deadline': "The longest time that a peer waits for the schedule's condition.",
    'upgrades[].bundle': 'The size of the code, from 1kB to 1GiB. The default is 1MiB.',
    'upgrades[].future': 'Whether there is a future adapter. Without a file, there is one by default.',
    'upgrades[].past': 'Whether there is a past adapter. Without a file, there is one by default.',
    'upgrades[].transform':
      'The duration of the migration: a range, all four quantiles, or a rehearsal. The default is `host.transform`.',
    'upgrades[].transform.least': 'The shortest duration.',
    'upgrades[].transform.p50': 'The median.',
    'upgrades[].transform.p95': 'The 95th percentile.',
    'upgrades[].transform.most': 'The longest duration.',
    'upgrades[].transform.rehearsal': 'Instead of the quantiles, a file with the output of `upstart rehearse --json`.',
    'upgrades[].fails':
      'The share of peers on which the health check fails, or a list in which the first match applies.',
    'upgrades[].fails[].share': 'The share of the matching peers.',
    'upgrades[].fails[].where': 'The labels of those peers.',
    'upgrades[].broken': 'Whether the health check fails on every peer.',
    'upgrades[].errors': 'The share of requests that fail on this version.',
    'upgrades[].slowdown': 'The factor by which this version slows requests down.',
    'upgrades[].simulation': 'How the adapters affect calls.',
    'upgrades[].simulation.cost': 'The time that an adapter adds to a call.',
    'upgrades[].simulation.stateless': 'Whether a calling peer may run the adapter. An upgrade file says that itself.',
    'upgrades[].simulation.disallows': 'The share of calls that an adapter rejects.',
    'upgrades[].replaces': 'The version that this one replaces, as a rollback or a correction does.',
    'upgrades[].server': 'The [recipe](server-recipes.md) and the defects of this version. It needs `servers`.',
    'upgrades[].server.finish': 'Whether the recipe has a `finish` hook.',
    'upgrades[].server.undo': "The recipe's limit on rollbacks.",
    'upgrades[].server.downgrades': 'Whether this version is a rollback.',
    'upgrades[].server.minReady': 'How long a member must be ready before the next one upgrades.',
    'upgrades[].server.minReady.first': 'That time for the first member.',
    'upgrades[].server.minReady.others': 'That time for the other members.',
    'upgrades[].server.fault':
      'The server never becomes ready, exits soon after each start, or makes all members unready once a majority runs it.',
    'upgrades[].server.crashesAfter': 'The server exits this long after each time that it becomes ready.',
    schedules: 'Schedules by name, for upgrades and for `--compare`.'
  },
  'Churn and outages': {
    churn:
      'Each peer except peer 0 crashes and returns at random. Both times are exponentially distributed, and all peers are up at first.',
    'churn.stay': 'The mean time that a peer stays up.',
    'churn.away': 'The mean time that it stays down.',
    'churn.forever': 'The probability that a peer which goes down never returns.',
    'churn.from': 'When churn begins.',
    'churn.until': 'The time after which no further peer goes down.',
    outages: 'Replays a [trace of outages](simulator.md#measured-round-trips-and-outages).',
    'outages.file': 'The CSV file with the trace.',
    'outages.until': 'Ends the trace early. Hosts that are down return at this time, unless they never would.',
    late: 'Peers that join later than the others.',
    'late.share': 'Their share of the fleet.',
    'late.at': 'When they join.',
    online:
      'Daily hours: one rule, a list in which the first match applies, or a phrase such as `20 minutes a day`. By default, peers are always online.',
    'online[].where': 'The labels of the peers.',
    'online[].from': 'When they start, such as `"08:00"`, in their own time zone.',
    'online[].to': 'When they stop.',
    'online[].days': 'The days, such as `mon-fri`. The default is every day.',
    'online[].for': 'The length of one daily session, at a random time within those hours.',
    'online[].spread': "Each peer's hours are later by a random time of up to this much. The default is 5m."
  },
  Faults: {
    faults:
      'Single events. Each affects all peers that match `where`, unless it has one of `nodes`, `count` and `share`.',
    'faults[].what': 'The [kind of fault](simulator.md#faults).',
    'faults[].at': 'When it happens.',
    'faults[].over': 'Each peer is affected at a random time within this period after `at`.',
    'faults[].where': 'The labels of the peers.',
    'faults[].nodes': 'The numbers of the peers, from 0 to `peers` − 1, as in `[0, 7]`.',
    'faults[].count': 'A number of random peers.',
    'faults[].share': 'A random share of the peers.',
    'faults[].for': 'How long it lasts.',
    'faults[].down': 'How long each peer stays down.',
    'faults[].links': "The share of a peer's connections that break.",
    'faults[].delay': 'The additional delay of messages to the peer.',
    'faults[].factor': 'The factor by which its disk and its service are slower.',
    'faults[].by': 'The error of the clock, such as `+10m` or `-30s`.',
    'faults[].calls': 'The additional calls per second on each peer.'
  },
  'The operator': {
    operator: 'The [commands](commands.md) that an operator gives during the run.',
    'operator[].do':
      'The command. `resume`, `unhold` and `release` lift the pause or hold before them in the list, and `rotate` replaces the signing keys.',
    'operator[].at': 'When it is given.',
    'operator[].version': 'The version that it concerns; a pause or hold without one concerns all.',
    'operator[].for': 'How long it lasts.',
    'operator[].node': 'The number of the peer.',
    'operator[].where': 'The labels of the peers.',
    'operator[].class': 'The name of the service.',
    'operator[].discardFuture': "Whether the future adapter's data is discarded.",
    'operator[].roster': 'The newest roster in which the peer is excluded.',
    'operator[].group': 'The number of the group.',
    'operator[].number': 'The number of the roster. Each group begins with roster 1.',
    'operator[].members': 'The numbers of its peers; by default, the whole group.'
  },
  Load: {
    calls: 'The [calls](simulator.md#who-calls-whom) that measure availability.',
    'calls.perSecond': 'The calls per second in the whole fleet.',
    'calls.deadline': 'How long a call waits before it fails.',
    'calls.from': 'Whether external clients call, or the peers that are serving.',
    'calls.failover': 'Whether another peer can serve a call. The default depends on the service.',
    'calls.idempotent':
      'Whether a call is retried after its connection broke. The default is no, or what an upgrade file declares.',
    'calls.version': 'Pins all clients to one version.',
    'calls.overDay':
      'Factors for the load by time of day, as in `{ "08:00": 0.5, "12:00": 2 }`. They are interpolated linearly.',
    'calls.capacity': 'The calls per second that one peer can serve. The default is unlimited.',
    requests:
      'The traffic that [guards](simulator.md#guards) see. By default there is none, unless `slowdown` or `minimumCalls` needs it.',
    'requests.perSecond': 'The requests per second on each peer.',
    'requests.latency': 'Their median latency.',
    'requests.noise': "The sigma of a log-normal factor on each peer's error rate, which changes every five seconds.",
    'requests.outages': 'Failures of a dependency that all versions share.',
    'requests.outages[].at': 'When it begins.',
    'requests.outages[].for': 'How long it lasts.',
    'requests.outages[].errors': 'The share of requests that fail.',
    'requests.outages[].slowdown': 'The factor by which requests are slower.',
    writes: 'The writes per second in the whole fleet, with which the simulator checks that no data is lost.'
  },
  Machines: {
    servers: 'Makes each group a [cluster with a leader](simulator.md#clusters-of-servers).',
    'servers.catchUp': 'How long a started member takes to become ready.',
    'servers.leaderMoves': 'The mean time between spontaneous changes of the leader. By default there are none.',
    'servers.notYet': 'The probability that a hook responds "not yet".',
    disk: "The speed of each peer's disk.",
    'disk.sync': 'The duration of an fsync.',
    'disk.store': 'The time to store a piece or to unpack a bundle.',
    host: 'The steps of an upgrade on each peer.',
    ...describeSteps('host', 'The time to', Object.keys(STEPS)),
    'host.failures': 'Random failures of those steps, in any version.',
    ...describeSteps('host.failures', 'The probability of a failure to', [
      'start',
      'copy',
      'warm',
      'transform',
      'prove',
      'serve',
      'simulate'
    ]),
    processors: 'Makes the peers share CPUs, as on a test machine. Without it, computation takes no simulated time.',
    'processors.count': 'The number of CPUs.',
    'processors.send': 'The CPU time to send a message.',
    'processors.receive': 'The CPU time to receive a message.',
    'processors.sendKib': 'The additional CPU time per KiB sent.',
    'processors.receiveKib': 'The additional CPU time per KiB received.',
    'processors.copy': 'The CPU time for each copy of a broadcast that arrives.',
    'processors.open': 'The CPU time to validate a broadcast.',
    'processors.step': 'The CPU time to handle an event.',
    'processors.steps': 'That time by type of event, as in `{ message piece: 1ms }`.',
    'processors.commit': 'The CPU time to commit the writes of an event.',
    'processors.storeKib': 'The CPU time to verify and store a KiB of a bundle.',
    'processors.unpackKib': 'The CPU time to unpack a KiB.',
    'processors.rest': 'The CPU time per second of an idle peer.',
    'processors.host': 'The CPU time of the steps of an upgrade.',
    ...describeSteps('processors.host', 'The CPU time to', Object.keys(STEPS))
  }
}
