name: Bug
description: The agent or the console does something wrong.
body:
  - type: markdown
    attributes:
      value: |
        **Issues are public.** Remove tokens, gossip keys and private keys from all that you paste.
        Never attach a snapshot or a data directory: they contain every token and every value.
        Report a vulnerability privately, as the repository's Security tab describes.
  - type: textarea
    id: problem
    attributes:
      label: What happened
      description: Give the steps or commands, what you expected, and the exact text of any error.
    validations:
      required: true
  - type: textarea
    id: versions
    attributes:
      label: Versions
      description: >-
        Paste the output of `agent version` and `console --version`, and of `consul version` if the cluster has Consul
        agents. Add the operating system, and the terminal if a screen looks wrong.
      render: text
    validations:
      required: true
  - type: textarea
    id: report
    attributes:
      label: Report of the cluster
      description: |
        Run `console report` soon after the problem, and attach the HTML file that it writes, zipped if need be.
        The file has the quorum, the servers, the doctor's findings, and the elections and events of the last hour; `--since 2d` goes further back.

        **Read the file before you attach it.**
        It names your datacenter, nodes, addresses, services, checks, keys and tokens, and can quote log lines, the output of checks, the metadata of services and the rules of policies.
        Tokens, passwords and encryption keys become `<hidden>`, but an unlabelled secret in a check's output is not recognised.
  - type: textarea
    id: logs
    attributes:
      label: Log and configuration
      description: >-
        Paste the agent's log from around the problem, and the settings that may matter.
        After a panic of the console, paste the file whose path it printed.
      render: text
