name: Patroni
unit: patroni(@(?<instance>[\w.-]+))?\.service
note: the leader hands over with a switchover, during which writes fail for some seconds. The hooks read the address and the credentials of the REST API from the unit's file in /etc/patroni
hooks:
  # Patroni must be able to read its configuration before it is stopped.
  check:
    - /usr/bin/python3
    - -Ic
    - |
      import yaml
      file = '/etc/patroni/%s.yml' % ('<instance>' or 'config')
      config = yaml.safe_load(open(file))
      for name in ('scope', 'name', 'restapi', 'postgresql'):
          if name not in config:
              raise SystemExit(f'{file} lacks "{name}"')
  # A replica is ready while it streams from its source, and has less than 16 MB of WAL left to replay.
  ready:
    - /usr/bin/python3
    - -Ic
    - |
      import json, ssl, sys, urllib.request, yaml
      config = yaml.safe_load(open('/etc/patroni/%s.yml' % ('<instance>' or 'config')))
      api, tls = config['restapi'], None
      if api.get('certfile'):
          # Credentials go only to this host's own API, whose certificate need not name its address.
          tls = ssl._create_unverified_context()
          client = config['ctl'] if (config.get('ctl') or {}).get('certfile') else api
          if api.get('verify_client') in ('optional', 'required'):
              tls.load_cert_chain(client['certfile'], client.get('keyfile'), client.get('keyfile_password'))
      own = f"{'https' if tls else 'http'}://{api.get('connect_address', api['listen'])}"
      def get(url):
          try:
              return json.load(urllib.request.urlopen(url, timeout=5, context=tls))
          except urllib.error.HTTPError as error:
              return json.load(error)
      status = get(own + '/patroni')
      if status['state'] != 'running':
          sys.exit(f"PostgreSQL is {status['state']}")
      members = {one['name']: one for one in get(own + '/cluster')['members']}
      leader = next((one for one in members.values() if one['role'].endswith('leader')), None)
      if leader is None:
          sys.exit('the cluster has no leader')
      if leader['name'] != config['name']:
          source = members.get((config.get('tags') or {}).get('replicatefrom'), leader)
          sender = get(source['api_url'])
          if not any(one['application_name'] == config['name'] and one['state'] == 'streaming' for one in sender.get('replication', [])):
              sys.exit(f"this replica does not stream from {source['name']}")
          position = lambda one: one['xlog'].get('location') or one['xlog']['replayed_location']
          if position(sender) - position(get(own + '/patroni')) >= 2**24:
              sys.exit(f"this replica is more than 16 MB behind {source['name']}")
  # The leader goes last. Exit code 2 means that the role is unknown.
  leader:
    - /usr/bin/python3
    - -Ic
    - |
      import os, sys
      sys.excepthook = lambda kind, error, trace: (print(error, flush=True), os._exit(2))
      import json, ssl, urllib.request, yaml
      config = yaml.safe_load(open('/etc/patroni/%s.yml' % ('<instance>' or 'config')))
      api, tls = config['restapi'], None
      if api.get('certfile'):
          # Credentials go only to this host's own API, whose certificate need not name its address.
          tls = ssl._create_unverified_context()
          client = config['ctl'] if (config.get('ctl') or {}).get('certfile') else api
          if api.get('verify_client') in ('optional', 'required'):
              tls.load_cert_chain(client['certfile'], client.get('keyfile'), client.get('keyfile_password'))
      own = f"{'https' if tls else 'http'}://{api.get('connect_address', api['listen'])}"
      def get(url):
          try:
              return json.load(urllib.request.urlopen(url, timeout=5, context=tls))
          except urllib.error.HTTPError as error:
              return json.load(error)
      sys.exit(get(own + '/patroni')['role'] not in ('master', 'primary', 'standby_leader'))
  # Refuses a stop while Patroni is paused, or if PostgreSQL would not start again.
  # The leader then switches over to a streaming replica, preferably to one that is already done.
  beforeStop:
    - /usr/bin/python3
    - -Ic
    - |
      import base64, json, os, ssl, subprocess, sys, time, urllib.request, yaml
      config = yaml.safe_load(open('/etc/patroni/%s.yml' % ('<instance>' or 'config')))
      api, tls = config['restapi'], None
      if api.get('certfile'):
          # Credentials go only to this host's own API, whose certificate need not name its address.
          tls = ssl._create_unverified_context()
          client = config['ctl'] if (config.get('ctl') or {}).get('certfile') else api
          if api.get('verify_client') in ('optional', 'required'):
              tls.load_cert_chain(client['certfile'], client.get('keyfile'), client.get('keyfile_password'))
      own = f"{'https' if tls else 'http'}://{api.get('connect_address', api['listen'])}"
      def get(url):
          try:
              return json.load(urllib.request.urlopen(url, timeout=5, context=tls))
          except urllib.error.HTTPError as error:
              return json.load(error)
      def run(*words):
          result = subprocess.run(words, capture_output=True, text=True)
          if result.returncode != 0:
              # The first message of PostgreSQL has the cause.
              sys.exit(result.stderr.split(':  ')[1].splitlines()[0] if ':  ' in result.stderr else result.stderr)
          return result.stdout.strip()
      def not_yet(reason):
          print(reason)
          sys.exit(75)
      def streaming(url):
          return {one['application_name'] for one in get(url).get('replication', []) if one['state'] == 'streaming'}
      def find_leader():
          return next((one for one in get(own + '/cluster')['members'] if one['role'].endswith('leader')), {})

      cluster = get(own + '/cluster')
      if cluster.get('pause'):
          sys.exit('Patroni is paused, so it would neither stop nor start PostgreSQL; run "patronictl resume"')
      settings = config['postgresql']
      programs, data = settings.get('bin_dir') or '', settings['data_dir']
      if not os.path.isfile(f'{data}/PG_VERSION'):
          sys.exit(f'Patroni would restart without its data, which is not in {data}')
      postgres, release = os.path.join(programs, 'postgres'), open(f'{data}/PG_VERSION').read().strip()
      if f' {release}.' not in run(postgres, '--version'):
          sys.exit(f'{postgres} cannot open the data of PostgreSQL {release}; correct bin_dir')
      def setting(name):
          return run(postgres, '-C', name, '-D', data, f"--config-file={settings.get('config_dir') or data}/postgresql.conf")
      for name in setting('shared_preload_libraries').replace('"', '').replace(',', ' ').split():
          places = [name] if '/' in name else [f'{one}/{name}' for one in setting('dynamic_library_path').split(':')]
          paths = [one.replace('$libdir', f'/usr/lib/postgresql/{release}/lib') + end for one in places for end in ('', '.so')]
          if not any(map(os.path.isfile, paths)):
              sys.exit(f'PostgreSQL would not start again: shared_preload_libraries names {name}, which is not installed')
      # An argument has at most 4,000 characters, so the hand-over is in the next one.
      exec(sys.argv[1])
    - |
      leader = find_leader().get('name')
      if leader is None:
          not_yet('the cluster has no leader')
      others = [one for one in cluster['members'] if one['name'] != config['name']]
      tags = lambda one: one.get('tags') or {}
      allowed = [one for one in others if not tags(one).get('nofailover') and int(tags(one).get('failover_priority', 1)) > 0]
      # If no member may ever be promoted, the leader can only restart in place.
      if leader != config['name'] or not allowed:
          sys.exit(0)
      replicas = streaming(own + '/patroni') & {one['name'] for one in others}
      fit = [one for one in allowed if one['name'] in replicas]
      if not fit:
          sys.exit('no replica can take over, because none of those that may be promoted is streaming')
      # In synchronous mode, only a synchronous standby may take over.
      synchronous = [one for one in fit if one['role'] in ('sync_standby', 'quorum_standby')]
      done = set(f"{os.getenv('UPSTART_DONE', '')} {os.getenv('UPSTART_DONE_ADDRESSES', '')}".split())
      successor = max(synchronous or fit, key=lambda one: one['name'] in done or one.get('host') in done)

      # Unlike the exit code of patronictl, the status of the response tells a failure from a success.
      request = urllib.request.Request(own + '/switchover', json.dumps({'leader': leader, 'candidate': successor['name']}).encode())
      account = api.get('authentication') or {}
      user, password = (os.getenv(f'PATRONI_RESTAPI_{key.upper()}') or account.get(key) for key in ('username', 'password'))
      credentials = f'{user}:{password}' if user else api.get('auth')
      if credentials:
          request.add_header('Authorization', 'Basic ' + base64.b64encode(credentials.encode()).decode())
      try:
          urllib.request.urlopen(request, context=tls)
      except urllib.error.HTTPError as error:
          if error.code == 412 and not synchronous and get(own + '/config').get('synchronous_mode'):
              not_yet('Patroni has not chosen a synchronous standby yet')
          sys.exit(f"Patroni did not switch over to {successor['name']}: {error.code} {error.read().decode()}")
      # This member stops only once the others follow the new leader, which may be another member than the candidate.
      deadline = time.monotonic() + 25
      while True:
          new = find_leader()
          if new and not (replicas | {leader}) - {new['name']} - streaming(new['api_url']):
              break
          if time.monotonic() > deadline:
              not_yet('not all members stream from the new leader yet')
          time.sleep(0.5)
  # The former leader can stay a replica, so a refusal releases the permit at once.
  afterAbort: 'true'
