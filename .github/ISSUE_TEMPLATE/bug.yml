name: Bug report
description: Copyset does not do what its documentation says.
body:
  - type: markdown
    attributes:
      value: |
        Issues are public. Report a vulnerability privately, as SECURITY.md describes.
        Logs and the output of `copyset status` can name your objects and hosts, so read what you paste.
  - type: textarea
    id: steps
    attributes:
      label: What did you do?
      description: The commands or requests, and the client with its version.
    validations:
      required: true
  - type: textarea
    id: result
    attributes:
      label: What did you expect, and what happened instead?
    validations:
      required: true
  - type: textarea
    id: report
    attributes:
      label: Report
      description: >-
        Run `copyset doctor --config /etc/copyset.yaml --report report.txt`, read the file, and attach it here. It has
        no secrets or object names, and the command also works while the server is down. Add `--report-log FILE` to
        include a summary of the log. docs/bug-reports.md has the details. If the command fails, give the output of
        `copyset --version`.
