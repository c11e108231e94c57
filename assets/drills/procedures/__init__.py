"""For each procedure of the manual: the situation before it, what its prose asks for, and what must hold after it.

The commands are those of the pages.
"""

from . import datacenters, migrations, operations, security
from .procedure import Procedure

# The slowest come first.
PROCEDURES = [
    it
    for page in (migrations, datacenters, security, operations)
    for it in vars(page).values()
    if type(it) is Procedure
]
