type: nginx_cache
title: Caching HTTP proxy with nginx (third-party)
description: >
  Transparent cache for unencrypted HTTP. Clients need no settings, and servers see their addresses.
  Requires nginx on the server.
attachment: two_sided
intercept_port: "{{ params.port }}"
intercept_bypass: "{{ params.bypass }}"
keeps_connections: true
requires: {nginx: nginx}
service_us: 15
needs: {memory_mb: 1024}

parameters:
  properties:
    port:
      type: integer
      title: Port
      description: The TCP port of HTTP. Other traffic passes unchanged.
      minimum: 1
      maximum: 65535
      default: 80
    cache_mb:
      type: integer
      title: Cache size, MB
      description: In the agent's state folder. The cache starts empty when the NF is replaced.
      minimum: 1
      maximum: 1000000
      default: 500
    bypass:
      type: array
      title: Servers to bypass
      description: Addresses or prefixes whose connections pass unchanged.
      maxItems: 64
      items: {type: string, format: ip-network}

command: [nginx, -p, ., -e, stderr, -c, nginx.conf]
errors: '\[(?:emerg|alert)\] \S+ (.+)'

files:
  nginx.conf: |
    daemon off;
    user root root; # ignored, unless the agent is root of a user namespace without other users
    pid nginx.pid;
    error_log stderr crit;
    worker_rlimit_nofile 8192;
    events { worker_connections 4096; }
    http {
      log_format status 'cache $upstream_cache_status';
      access_log off;
      client_body_temp_path body;
      proxy_temp_path proxy;
      fastcgi_temp_path fastcgi;
      scgi_temp_path scgi;
      uwsgi_temp_path uwsgi;
      proxy_cache_path cache levels=1:2 keys_zone=pages:32m max_size={{ params.cache_mb }}m inactive=7d;
      # With the address, one client cannot store a page of its own server under another's name.
      proxy_cache_key $server_addr|$http_host|$request_uri;
      client_max_body_size 0;
      underscores_in_headers on;
      ignore_invalid_headers off;
      large_client_header_buffers 4 64k;
      proxy_http_version 1.1;
      proxy_pass_header Server;
      proxy_pass_header Date;
      proxy_redirect off;
      proxy_request_buffering off;
      proxy_buffer_size 32k;
      proxy_buffers 8 32k;
      proxy_max_temp_file_size 0;
      proxy_read_timeout 1h;
      map $http_upgrade $connection_mode { '' close; default upgrade; }

      # The cache, which clients reach.
      server {
        listen {{ params.port }};
        listen [::]:{{ params.port }};
        access_log events status;
        set $is_kept 0;
        if (-f kept/$connection) { set $is_kept 1; }
        location / {
          auth_request /.nfvportal-invalidate;
          proxy_pass http://127.0.0.1:1;
          proxy_set_header Nfvportal-Client $remote_addr;
          proxy_set_header Nfvportal-Server $origin:$server_port;
          proxy_set_header Nfvportal-Connection $login;
          proxy_set_header Host $http_host;
          proxy_set_header Upgrade $http_upgrade;
          proxy_set_header Connection $connection_mode;
          # A client may close its sending side, and still wait for the answer.
          proxy_ignore_client_abort on;
          proxy_cache $cache;
          proxy_cache_revalidate on;
          proxy_cache_convert_head off;
          proxy_cache_methods GET;
          proxy_cache_max_range_offset 0;
          proxy_no_cache $http_authorization $is_personal $http_upgrade $is_head;
          proxy_cache_bypass $http_authorization $http_upgrade $http_pragma $wants_fresh;
          add_header X-Cache-Status $upstream_cache_status always;
        }
        # A request that may change a page replaces its copy with an expired one (RFC 9111, section 4.4).
        location = /.nfvportal-invalidate {
          internal;
          if ($request_method ~ ^(GET|HEAD|OPTIONS|TRACE|PROPFIND)$) { return 204; }
          proxy_pass http://127.0.0.1:2;
          proxy_pass_request_headers off;
          proxy_pass_request_body off;
          proxy_set_header Content-Length '';
          proxy_cache pages;
          proxy_cache_bypass 1;
        }
      }
      server {
        listen 127.0.0.1:2;
        add_header X-Accel-Expires @1;
        return 200;
      }
      map $server_addr $origin { ~: [$server_addr]; default $server_addr; }
      # A cookie may be a login. Only a server that says so lets others have the response.
      map $http_cookie $is_personal { '' 0; default $is_not_public; }
      map $upstream_http_cache_control $is_not_public { ~*public|s-maxage 0; default 1; }
      map $request_method $is_head { HEAD 1; default 0; }
      map $http_cache_control $wants_fresh { ~*no-cache|no-store|max-age=0 1; default 0; }
      # A Windows login holds for a connection, whose later requests name no user. The agent keeps it; nothing is cached.
      map $is_kept:$http_authorization $login {
        '~*^(1:|0:(NTLM|Negotiate) )' '$connection $remote_addr $origin:$server_port';
        default '';
      }
      # With a cache, nginx would remove a request's conditions.
      map $login$http_if_none_match$http_if_modified_since$http_if_match$http_if_unmodified_since$http_if_range $cache {
        '' pages;
        default off;
      }

      # Asks the server, and tells the cache how to treat the response. It hides the server's own X-Accel headers.
      server {
        listen 127.0.0.1:1;
        location / {
          proxy_pass http://$next_hop;
          proxy_bind $source;
          proxy_set_header Nfvportal-Connection $http_nfvportal_connection;
          proxy_set_header Nfvportal-Client '';
          proxy_set_header Nfvportal-Server '';
          proxy_set_header Host $http_host;
          proxy_set_header Upgrade $http_upgrade;
          proxy_set_header Connection $server_connection_mode;
          proxy_buffering off;
          proxy_ignore_headers X-Accel-Redirect X-Accel-Buffering X-Accel-Limit-Rate X-Accel-Charset;
          add_header X-Accel-Buffering $is_stored always;
          add_header X-Accel-Expires $expires_at always;
        }
      }
      map $http_nfvportal_connection $next_hop { '' $http_nfvportal_server; default 127.0.0.1:3; }
      map $http_nfvportal_connection $source { '' $http_nfvportal_client; default ''; }
      map $http_nfvportal_connection|$http_upgrade $server_connection_mode {
        '~^[^|]+\|$' keep-alive;
        default $connection_mode;
      }
      # What is not stored is not buffered either, so streams pass as they are sent.
      map $is_shared$has_lifetime$fits $is_stored { 111 yes; default no; }
      map $upstream_http_cache_control $is_shared { ~*private|no-cache|no-store 0; default 1; }
      map $upstream_http_expires|$upstream_http_cache_control $has_lifetime { ~*^[^|]|max-?age 1; default 0; }
      # A length fits if it has at most five digits more than the cache's size in MB.
      map {{ params.cache_mb }}:$upstream_http_content_length $fits {
        '~^(?!.*:$)(\d(?:(?1)|:)\d?)\d{0,5}$' 1;
        default 0;
      }
      # nginx does not subtract Age from a lifetime. So such a response is revalidated at each use.
      map $is_shared:$upstream_http_age $expires_at { ~^1:0*[1-9] @1; default ''; }
    }

output:
  - regex: '^cache (HIT|REVALIDATED)$'
    add: {cache_hits: 1}
  - regex: '^cache '
    add: {cache_misses: 1}
