# actions/setup-python has builds for Ubuntu, but none for the containers of Debian. Those of uv run on both.
name: python
description: Puts the Python of .python-version on the PATH
runs:
  using: composite
  steps:
    - uses: astral-sh/setup-uv@v7
      with:
        enable-cache: false
    - shell: bash
      run: |
        uv python install
        python=$(uv python find --managed-python)
        dirname "$python" >>"$GITHUB_PATH"
