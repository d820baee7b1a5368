noinst_LIBRARIES += libvirtual.a
libvirtual_a_SOURCES = \
	src/virtual/connections.c \
	src/virtual/connections.h \
	src/virtual/loader.c \
	src/virtual/loader.h \
	src/virtual/netfilter/conntrack.c \
	src/virtual/netfilter/conntrack.h \
	src/virtual/netfilter/program.c \
	src/virtual/netfilter/program.h \
	src/virtual/netfilter/ruleset.c \
	src/virtual/netfilter/ruleset.h \
	src/virtual/reach.c \
	src/virtual/reach.h \
	src/virtual/rules.c \
	src/virtual/table.c \
	src/virtual/table.h
